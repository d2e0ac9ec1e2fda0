use std::io::Write as _;

use encoding_rs::{MACINTOSH, SHIFT_JIS, WINDOWS_1250, WINDOWS_1252};

use super::*;

#[track_caller]
fn assert_says(file: impl Into<Vec<u8>>, expected: &str) {
    assert_mapped_says(file, &ColumnNames::default(), expected);
}

/// Looks for a text in the error, or in the first rows and the remarks.
#[track_caller]
fn assert_mapped_says(file: impl Into<Vec<u8>>, names: &ColumnNames, expected: &str) {
    let said = parse_with(file.into(), names, None)
        .map_or_else(|error| error.to_string(), |read| [read.first_rows, read.remarks].concat().join("\n"));
    assert!(said.contains(expected), "expected {expected}, found {said}");
}

#[test]
fn the_ticket_type_is_optional() {
    for (rows, expected) in [
        ("Gala,1250.5,1200", "row 2: 1,200 \"Standard\" at 1,250.50 for Gala"),
        ("Gala,1,1\nGala,2,2", "row 3: the event \"Gala\" is already listed in row 2"),
        ("Gala,1,1\nTotal,1,1", "row 3 of the catalogue is skipped"),
        ("Gala,1,1\nGala Total,1,1", "if they are sums: 3"),
        ("Gala,1,1\nBall;1;1", "row 3: the price is empty"),
        ("Ga\x1bla,1,1", "Ga\\u{1b}la"),
    ] {
        assert_says(format!("event,price,quantity\n{rows}"), expected);
    }
    assert_says("event,price,quantity,notes\nGala,29,50,100,", "it has 5 cells");
}

#[test]
fn headings_are_recognised_in_four_other_languages() {
    for header in [
        "Veranstaltung;Kategorie;Preis in €;Plätze;Ort;Datum;Name",
        "Nom de l’événement;Tarif;Prix en €;Quantité;Lieu;Date",
        "nombre;tipo_de_entrada;precio;cantidad;lugar;fecha",
        "Evento;Tipo de ingresso;Preço (R$);Quantidade;Local;Data",
    ] {
        assert_says(format!("{header}\nGala;Box;9,50;7;Bonn;2027-05-03"), "7 \"Box\" at 9.50 for Gala, Bonn, 3 May 2027");
    }
}

#[test]
fn synonyms_do_not_affect_an_english_header() {
    assert_says("Titel,Typ,Preis,Anzahl\nname,type,price,seats,Anzahl,data\na,t,1,2,3,4", "ignored: Anzahl, data");
}

#[test]
fn mapped_headings_come_first_and_must_exist() {
    let file = "event,price,quantity,Left\nGala,1,2,3";
    let names = |heading: &str| ColumnNames { quantity: Some(heading.to_owned()), ..ColumnNames::default() };
    assert_mapped_says(file, &names("left"), "row 2: 3 ");
    assert_mapped_says(file, &names("lfet"), "no column \"lfet\" for the quantity");
    assert_mapped_says(file, &ColumnNames { price: Some("left".to_owned()), ..names("left") }, "give each its own column");
}

#[test]
fn the_real_headings_are_offered_even_if_a_value_could_be_a_heading() {
    let headings = "one of these: Artist, Cost, Inventory";
    assert_says("Artist,Cost,Inventory\nConcert,30,100\n", headings);
    assert_says("Artist;Cost;Inventory\nTickets, regular;23,00;100\n", headings);
    assert_says("Summer\nArtist,Cost,Inventory\nSeats\nTickets,30,100\n", headings);
    assert_says(format!("{}Inventory\n", "A heading that is not known,".repeat(20)), "known, Inventory");
}

#[test]
fn all_missing_columns_are_reported_with_a_remedy() {
    for header in ["event,a,b", "a,b,c"] {
        assert_says(header, "--set dataset.columns.price=HEADING --set dataset.columns.quantity=HEADING");
    }
    assert_says("event,Box price,Pit price,seats", "(Box price, Pit price); give each tier its own row");
}

#[test]
fn dates_that_could_be_swapped_are_mentioned() {
    let file = |one, other| format!("event,price,quantity,date\na,1,1,{one}\nb,1,1,{other}");
    assert_says(file("9/11/22", "9/18/22"), "9/11/22 in row 2 of the catalogue is read as 11 September 2022");
    assert_says(file("9.11.22", ""), "is read as 9 November 2022");
    assert_says(file("09-11-2022", ""), "for a, 09-11-2022");
    assert_says(file("09-11-2022", ""), "is kept as written");
    assert!(parse(file("2022-11-09", "9/18/22").into()).unwrap().remarks.is_empty());
}

#[test]
fn the_code_pages_of_windows_are_told_apart() {
    for (encoding, names, price) in [
        (WINDOWS_1252, "São João|Children’s Day|rock–pop|“Gala”|CAFÉ|Gala™", "5 €"),
        (WINDOWS_1252, "£5 night|Crème brûlée", "£5"),
        (WINDOWS_1250, "Košice|Žižkov", "5"),
        (SHIFT_JIS, "S席のコンサート", "5"),
    ] {
        for name in names.split('|') {
            assert_says(encoding.encode(&format!("event;price;quantity\r{name};{price};1")).0, &format!("at 5.00 for {name}\n"));
        }
    }
}

#[test]
fn a_named_encoding_is_used_instead_of_a_guess() {
    let file = |name: &str| MACINTOSH.encode(&format!("event;price;quantity\r{name};5\u{a0}€;1")).0.into_owned();
    let read = |bytes, encoding| parse_with(bytes, &ColumnNames::default(), Some(encoding));
    for name in "São João|Café Müller|La Bohème|Canción|México|Zürich|Straße|Théâtre|Málaga|Conceição|Köln".split('|') {
        let listing = read(file(name), "macintosh").unwrap();
        assert_eq!((listing.events[0].name.as_str(), listing.events[0].tickets[0].price_cents), (name, 500));
        assert!(listing.remarks.is_empty());
    }
    assert_eq!(read("event,price,quantity\nCafé,5,1".into(), "macintosh").unwrap().events[0].name, "Café");
    assert!(matches!(read(file("La Bohème"), "windows-1252"), Err(ListingError::OtherEncoding { line: 2, .. })));
    assert!(matches!(read(file("Gala"), "apple"), Err(ListingError::UnknownEncoding(_))));
}

/// A row of a sheet. Cells are separated by `|`, and are numbers, texts or XML.
fn row(number: u32, cells: &str) -> String {
    let cells = cells.split('|').map(|cell| match cell {
        _ if cell.starts_with('<') => cell.to_owned(),
        _ if cell.parse::<f64>().is_ok() => format!("<c><v>{cell}</v></c>"),
        _ => format!("<c t='inlineStr'><is><t>{cell}</t></is></c>"),
    });
    format!("<row r='{number}'>{}</row>", cells.collect::<String>())
}

fn table(cells: &str) -> String {
    row(1, "Season") + &row(3, "event|price (EUR)|quantity|date|time") + &row(4, cells)
}

/// A workbook from the state and the rows of each sheet. Style 1 is a date, and style 2 is pounds.
fn xlsx(is_1904: bool, sheets: &[(&str, &str)]) -> Vec<u8> {
    workbook(&format!("<workbookPr date1904='{is_1904}'/>"), sheets)
}

fn workbook(properties: &str, sheets: &[(&str, &str)]) -> Vec<u8> {
    const SCHEMA: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    let mut zip = rawzip::ZipArchiveWriter::new(Vec::new());
    let mut add = |path: &str, content: &str| {
        let (mut part, config) = zip.new_file(path).start().unwrap();
        let mut writer = config.wrap(&mut part);
        writer.write_all(content.as_bytes()).unwrap();
        let (_, descriptor) = writer.finish().unwrap();
        part.finish(descriptor).unwrap();
    };
    let (mut list, mut links) = (String::new(), String::new());
    for (id, (state, rows)) in sheets.iter().enumerate() {
        list += &format!("<sheet name='S{id}' state='{state}' r:id='r{id}'/>");
        links += &format!("<Relationship Id='r{id}' Type='{SCHEMA}/worksheet' Target='worksheets/{id}.xml'/>");
        let (rows, merged) = rows.split_at(rows.find("<mergeCells>").unwrap_or(rows.len()));
        add(&format!("xl/worksheets/{id}.xml"), &format!("<worksheet><sheetData>{rows}</sheetData>{merged}</worksheet>"));
    }
    let root = format!("<Relationship Id='r' Type='{SCHEMA}/officeDocument' Target='xl/workbook.xml'/>");
    add("_rels/.rels", &format!("<Relationships>{root}</Relationships>"));
    add("xl/_rels/workbook.xml.rels", &format!("<Relationships>{links}</Relationships>"));
    add("xl/workbook.xml", &format!("<workbook xmlns:r='{SCHEMA}'>{properties}<sheets>{list}</sheets></workbook>"));
    add(
        "xl/styles.xml",
        "<styleSheet><numFmts><numFmt numFmtId='164' formatCode='[$£-809]0.00'/></numFmts>\
         <cellXfs><xf numFmtId='0'/><xf numFmtId='14'/><xf numFmtId='164'/></cellXfs></styleSheet>",
    );
    zip.finish().unwrap()
}

#[test]
fn cells_of_a_workbook_are_read_by_their_type() {
    let dated = "Gala|1|1|<c s='1'><v>46510</v></c>|<c s='1'><v>0.8333333333</v></c>";
    for (cells, expected) in [
        (dated, "3 May 2027 20:00"),
        ("#Gala|49.899999|<c><f>3*4</f><v>12</v></c>", "row 4: 12 \"Standard\" at 49.90 for #Gala"),
        ("Gala|1|1.125", "must be a whole number"),
        ("Gala|1.125|1", "at most two decimals"),
        ("Gala|<c s='1'><v>46510</v></c>|1", "the price \"2027-05-03\" is not a number"),
        ("Gala|<c s='2'><v>5</v></c>|1", "not in the currency of row 3"),
        ("<c t='e'><v>#REF!</v></c>|1|1", "sheet \"S0\": row 4: the event \"#REF!\" is a formula that has failed"),
        ("Gala|1|1|<c><f>TODAY()</f><v/></c>", "never calculated"),
    ] {
        assert_says(xlsx(false, &[("visible", &table(cells))]), expected);
    }
    assert_says(xlsx(true, &[("visible", &table(dated))]), "4 May 2031 20:00");
}

#[test]
fn a_merged_cell_counts_for_each_of_its_rows() {
    let file = |second: &str, ranges: &str| {
        let rows = row(1, "event|type|price|quantity|venue") + &row(2, "Jazz|Seat|5|10|Hall") + &row(3, &second.replace('_', "<c/>"));
        let ranges: String = ranges.split(' ').map(|range| format!("<mergeCell ref='{range}'/>")).collect();
        xlsx(false, &[("visible", &format!("{rows}<mergeCells>{ranges}</mergeCells>"))])
    };
    for second in ["Slam|Seat|8|90", "Slam|Seat|8|90|Hidden"] {
        assert_eq!(parse(file(second, "E2:E3")).unwrap().events[1].location.as_deref(), Some("Hall"));
    }
    for (second, ranges, expected) in [
        ("_|Box|_|20", "A2:A3 C2:C3", "row 3: 20 \"Box\" at 5.00 for Jazz"),
        ("_|_|_|20|Club", "A2:A3 B2:B3 C2:C3", "row 3: 20 \"Seat\" at 5.00 for Jazz"),
        ("Jazz|Box|8", "D2:D3", "row 3: the quantity is merged with that of row 2"),
        ("_|_|_|10", "A2:A3", "row 3 of the catalogue is skipped"),
        ("_|_|_|_|_|a note", "A2:A3 B2:B3 C2:C3 D2:D3", "row 3 of the catalogue is skipped"),
        ("Prices include tax", "A3:E3 A5:XFD1048576", "row 3 of the catalogue is skipped"),
    ] {
        assert_says(file(second, ranges), expected);
    }
}

#[test]
fn zero_is_no_result_in_a_workbook_that_asks_to_be_calculated() {
    let rows = table("Gala|<c><f>2*29.5</f><v>0</v></c>|1");
    assert_says(xlsx(false, &[("visible", &rows)]), "at 0.00");
    let at_midnight = table("Gala|1|1|<c s='1'><v>46510</v></c>|<c s='1'><f>TIME(20,0,0)</f><v>0</v></c>");
    for properties in ["<calcPr fullCalcOnLoad='1'/>", "<calcPr calcMode='manual' calcOnSave='0'/>"] {
        assert_says(workbook(properties, &[("visible", &rows)]), "never calculated");
        assert_says(workbook(properties, &[("visible", &at_midnight)]), "never calculated");
    }
    assert_says(workbook("<calcPr fullCalcOnLoad='1'/>", &[("visible", &table("Gala|0|1"))]), "at 0.00");
}

#[test]
fn the_only_visible_sheet_with_a_header_is_read() {
    let (old, new) = (table("Old|1|1"), table("New|1|1"));
    let file = xlsx(false, &[("hidden", &old), ("visible", &row(1, "Notes")), ("visible", &new)]);
    assert_says(file, "for New\nthe catalogue is the sheet \"S2\"; these sheets are ignored: S0, S1");
    assert_says(xlsx(false, &[("visible", &old), ("visible", &new)]), "several sheets could be the catalogue (S0, S1)");
}

#[test]
fn a_far_away_cell_is_cheap_and_sizes_are_not_trusted() {
    let file = xlsx(false, &[("visible", &(table("Gala|1|1") + &row(1_048_576, "<c r='XFD1048576'><v>1</v></c>")))]);
    assert_says(file.clone(), "rows 1, 1048576 of the catalogue are skipped");
    let size_at = file.windows(4).position(|signature| signature == b"PK\x01\x02").unwrap() + 24;
    for (size, expected) in [(10_u32, "cannot be unpacked"), (33 << 20, "32 MiB unpacked")] {
        assert_says([&file[..size_at], &size.to_le_bytes(), &file[size_at + 4..]].concat(), expected);
    }
    let wide_and_long = row(1, &["1"; 1_001].join("|")) + &(2..1_001).map(|number| row(number, "1")).collect::<String>();
    assert_says(xlsx(false, &[("visible", &wide_and_long)]), "1,000,000 cells");
}
