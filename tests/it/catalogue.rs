//! Catalogue files as people and spreadsheets write them.

use encoding_rs::{GBK, SHIFT_JIS, WINDOWS_1250, WINDOWS_1251, WINDOWS_1252};
use itertools::Itertools as _;
use ticketcd_base::settings::catalogue::ListedEvent;
use ticketcd_shop::dataset::listing::{ListingError, parse};

const HEADER: &str = "event;ticket type;price;quantity;date;location;popularity\n";

#[track_caller]
fn events(file: impl Into<Vec<u8>>) -> Vec<ListedEvent> {
    parse(file.into()).unwrap().events
}

/// A file with one event for each of these rows, which are separated by `|` and begin with the price.
fn with_rows(rows: &str) -> String {
    HEADER.to_owned() + &rows.split('|').enumerate().map(|(index, row)| format!("e{index};t;{row}")).join("\n")
}

#[track_caller]
fn assert_rejected(file: &str, message: &str) {
    let error = parse(file.into()).map(|listing| listing.events).expect_err(message).to_string();
    assert!(error.contains(message), "{error}");
}

#[test]
fn a_file_from_a_spreadsheet_reads_like_a_clean_one() {
    let clean = "event,ticket type,price,quantity\nCafé Müller,Box,1250.50,12\nCafé Müller,Stalls,8,1200\n";
    let german = "Prices, 2027;;;\r\n;;;\r\nEVENT;Ticket_Type;Price (EUR);Qty\r\n;;€;\r\nCafé Müller;Box;1.250,50 €;12\r\n\r\n\
                  CAFÉ MÜLLER ;Stalls;8,- €;1.200\r\nTotal;;1.258,50 €;1.212\r\n;;;\r\n";
    for file in [
        format!("\u{feff}sep=,\n{clean}").into_bytes(),
        clean.replace('\n', ",\r").replace('é', "e\u{301}").into_bytes(),
        clean.replace(",Box", ", \"Box\"").replace("1250.50", "\"$1,250.50\"").replace("Café Müller", "\"Café\nMüller\"").into_bytes(),
        format!("\u{feff}{clean}").replace(',', "\t").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        WINDOWS_1252.encode(german).0.into_owned(),
    ] {
        assert_eq!(events(file), events(clean));
    }
    let tickets = events(clean).remove(0).tickets.into_iter().map(|ticket| (ticket.kind, ticket.price_cents, ticket.quantity));
    assert_eq!(tickets.collect_vec(), [("Box".to_owned(), 125_050, 12), ("Stalls".to_owned(), 800, 1_200)]);
}

#[test]
fn a_legacy_encoding_is_guessed_and_mentioned() {
    for (encoding, name, price) in [
        (WINDOWS_1252, "Proms", "£5"),
        (WINDOWS_1252, "Proms", "5 €"),
        (WINDOWS_1252, "Proms", " £ 5 "),
        (WINDOWS_1252, "Proms", "5\u{a0}€"),
        (WINDOWS_1252, "La Bohème", "5"),
        (WINDOWS_1250, "Święto książki", "5 zł"),
        (WINDOWS_1251, "Лебединое озеро", "5 руб."),
        (SHIFT_JIS, "夏のコンサート", "¥5"),
        (GBK, "新年音乐会", "5元"),
    ] {
        let listing = parse(encoding.encode(&format!("{HEADER}{name};t;{price};1")).0.into_owned()).unwrap();
        assert_eq!((listing.events[0].name.as_str(), listing.events[0].tickets[0].price_cents), (name, 500));
        assert!(listing.remarks[0].contains(encoding.name()));
    }
    let mixed = [HEADER.as_bytes(), "Café;a;1;1\n".as_bytes(), b"Caf\xe9;b;1;1"].concat();
    assert!(matches!(parse(mixed), Err(ListingError::MixedEncodings { line: 3 })));
}

#[test]
fn numbers_are_read_in_the_notation_of_their_file() {
    for (rows, cents, quantity) in [
        ("1,250;1,000|9.90;1", 125_000, 1_000),
        ("1.250;1.000|9,90;1", 125_000, 1_000),
        ("20;1,000|30;50", 2_000, 1_000),
        ("1\u{202f}234,5 €;1 000|EUR 3;1", 123_450, 1_000),
        ("Fr. 1'250.–;12.0", 125_000, 12),
        ("Rs.50;1,00,000", 5_000, 100_000),
        ("$.50;1E+03", 50, 1_000),
        ("2.950E+01;１２", 2_950, 12),
        ("19.989999999999998;1", 1_999, 1),
        (" $-   ;1", 0, 1),
        ("1.250 €;1", 125_000, 1),
        ("Free;0|1;1", 0, 0),
    ] {
        let ticket = events(with_rows(rows)).remove(0).tickets.remove(0);
        assert_eq!((ticket.price_cents, ticket.quantity), (cents, quantity), "{rows}");
    }
}

#[test]
fn dates_are_read_in_the_order_of_their_file() {
    for (dates, first) in [
        ("2027-03-05T21:00:00", "05-03-2027 21:00"),
        ("5.3.27", "05-03-2027"),
        ("5 Mar 2027 21:00", "05-03-2027 21:00"),
        ("05/03/2027|29/05/2027", "05-03-2027"),
        ("3/5/27 9:00 PM|5/29/27", "05-03-2027 21:00"),
        ("TBA", "TBA"),
        ("6/5/2027|7/4/2027", "6/5/2027"),
        ("17.-19.07.2027", "17.-19.07.2027"),
    ] {
        assert_eq!(events(with_rows(&format!("1;1;{}", dates.replace('|', "|1;1;"))))[0].date.as_deref(), Some(first));
    }
}

#[test]
fn a_tour_has_an_event_for_each_night_and_details_are_needed_only_once() {
    let rows = "Tour;a;1;1;2027-01-01;Bonn;3\n#1;a;1;1;;Rome;1\nTour;a;1;1;2027-01-02;BONN;2\n#1;b;1;1";
    let found = events(format!("{HEADER}{rows}"));
    let found =
        found.iter().map(|event| (&*event.name, event.location.as_deref().unwrap(), event.popularity.unwrap(), event.tickets.len()));
    assert_eq!(found.collect_vec(), [("Tour", "Bonn", 3.0, 1), ("#1", "Rome", 1.0, 2), ("Tour", "Bonn", 2.0, 1)]);
}

#[test]
fn a_doubtful_value_is_rejected_with_its_row() {
    for (rows, message) in [
        ("1,250;1", "row 2: the price \"1,250\" could mean 1250 or 1.25"),
        ("9.90;1|1.250;1", "row 3: the price \"1.250\" could mean"),
        ("9.90;5|9.90;1.000", "row 3: the quantity \"1.000\" could mean 1000 or 1"),
        ("9;25.000|9;40.000", "row 2: the quantity \"25.000\" could mean"),
        ("0.125;1", "at most two decimals"),
        ("1;2.5", "a whole number"),
        ("-€5;1", "is negative"),
        ("5 €;1|$5;1", "row 3: the price \"$5\" is not in the currency of row 2"),
        ("1;1;03/05/2027|1;1;29/05/2027|1;1;05/29/2027", "row 2: the date \"03/05/2027\" could begin with the day or with the month"),
        ("1;1;2027-02-30", "is not a date"),
        ("1;1;46585", "is not a date"),
        ("1;1;;;5|1;1", "row 3: the popularity is empty"),
        ("1;1;;;0", "popularity above 0"),
        ("1;0", "no tickets to sell"),
    ] {
        assert_rejected(&with_rows(rows), message);
    }
    for price in ["NaN", "#REF!", "$5k", "from 20", "10-20", "(5)", "5-", "12 50", "1,2,3", "12e5", "5%", "1e+999"] {
        assert_rejected(&with_rows(&format!("{price};1")), "is not a number");
    }
}

#[test]
fn a_doubtful_table_is_rejected_with_the_row_that_a_spreadsheet_shows() {
    for (rows, message) in [
        ("\"a\r\nb\";t;1;1\r\n\r\n;u;1;1", "row 4: the event is empty"),
        ("a;VIP;1;1\nA;vip;2;2", "row 3: the ticket type \"vip\" is already listed for this event in row 2"),
        ("a;t;1;1;;;1\na;u;1;1;;;2", "row 3: the popularity \"2\" differs from the one in row 2"),
        ("a;t;1;1;;Bonn\na;t;1;1;;Rome\na;u;1;1", "row 4: the location is empty"),
        ("a;t;1;1;;\"Bonn\nb;t;1;1", "row 2: a quotation mark is not closed"),
        ("a;t;1;1;;\";\nb;t;1;1;;\";", "row 2: a quotation mark is not closed"),
        ("a;t;1;1\na;Total;1;1", "looks like the sum"),
        ("a;t;1;1\nTotal;All;1;1", "row 3: the event \"Total\" looks like the sum"),
        ("a;t;1;\"12", "row 2: a quotation mark is not closed"),
        ("# a;t;1;1", "row 2: it begins with #"),
        ("a;;;100", "row 2: the ticket type is empty"),
        ("a,t,1,1", "row 2: the ticket type is empty"),
        (";;cents;\na;t;100;1", "row 2: the event is empty"),
    ] {
        assert_rejected(&format!("{HEADER}{rows}"), message);
    }
    assert_rejected("event,type,price,quantity,notes\na,t,29,50,100,", "row 2: it has 6 cells, but the header has 5");
    assert_rejected("event,type,price in cents,quantity", "row 1: the header has no column `price`");
    assert_rejected("event,type,price €,price $,quantity", "could be the price");
    assert_rejected("event,type,price,quantity,currency\na,t,1,1,USD\nb,t,1,1,CAD", "not in the currency of row 2");
    assert_rejected("event,type,price,quantity,location\na,t,29,50,100", "row 2: 100 is in a column of text");
    assert_rejected("event,type,price,quantity,notes\na,t,29.50,1,200\nb,t,1,1,hi", "row 2: 200 is in a column of text");
    assert_rejected("event,type,price (EUR),quantity\na,t,$20,1", "not in the currency of row 1");
    assert_rejected("a,t,1,1", "no header");
    assert_rejected("PK\x03\x04", "save it as CSV");
}

#[test]
fn skipped_rows_are_mentioned() {
    let listing =
        parse(format!("Title\n{HEADER}12\" Club;t;1;1\nClub Total;;;1\n;;;1\nTOTAL;-;1;1\nPrices include VAT").into_bytes()).unwrap();
    assert_eq!(listing.ticket_count(), 1);
    assert!(listing.remarks[0].starts_with("rows 1, 4, 5, 6, 7 of"), "{:?}", listing.remarks);
}

#[test]
fn a_formatted_sheet_can_have_two_shows_on_one_day() {
    let row = "a,t,\"¥8,500\",\"1,000\",2027-05-29";
    let found = events(format!("event,type,price,Number of tickets,date,time\n{row},15:00\n{row},20:00"));
    assert_eq!(found[1].date.as_deref(), Some("29-05-2027 20:00"));
    assert_eq!((found[1].tickets[0].price_cents, found[1].tickets[0].quantity), (850_000, 1_000));
}

#[test]
fn a_catalogue_is_found_beside_its_scenario() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("sale.toml");
    std::fs::write(&file, "name = 'sale'\ndataset.catalogue = 'beside.csv'").unwrap();
    std::fs::write(directory.path().join("beside.csv"), with_rows("1;7")).unwrap();
    let scenario = ticketcd::scenario::load(file.to_str().unwrap(), &[]).unwrap();
    assert_eq!(scenario.dataset.listing().unwrap().ticket_count(), 7);
}

#[test]
fn a_scenario_maps_headings_and_keeps_them_for_a_rerun() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("sale.toml");
    std::fs::write(&file, "name = 'sale'\ndataset.catalogue = 'own.csv'").unwrap();
    std::fs::write(directory.path().join("own.csv"), "event,price,left\nGala,1,7").unwrap();
    let flags = ticketcd::scenario::Override::parse_all(&["dataset.columns.quantity=left".to_owned()]).unwrap();
    let scenario = ticketcd::scenario::load_with(file.to_str().unwrap(), &flags).unwrap();
    assert_eq!(scenario.dataset.listing().unwrap().ticket_count(), 7);
    assert_eq!(scenario.reparsed("saved").unwrap().dataset.column_names().quantity.as_deref(), Some("left"));
}

#[test]
fn the_limits_are_enforced() {
    assert_rejected(&" ".repeat((4 << 20) + 1), "4 MiB");
    assert_rejected(&with_rows(&vec!["1;1"; 10_001].join("|")), "row 10002: a catalogue can have at most 10,000 events");
    assert_rejected(&(HEADER.to_owned() + &(0..61).map(|kind| format!("a;{kind};1;1")).join("\n")), "row 62");
}
