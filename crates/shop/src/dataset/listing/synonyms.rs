//! German, French, Spanish and Portuguese headings, and the less common English ones.

use unicode_normalization::UnicodeNormalization as _;
use unicode_normalization::char::is_combining_mark;

use super::Column;
use super::numbers::currency;
use super::sheet::folded;

/// Without these, "nom de l'événement" and `nom_evenement` are the same heading.
const FILLERS: [&str; 12] = ["", "in", "en", "em", "de", "del", "der", "do", "du", "d", "l", "of"];
const PRICE_WORDS: [&str; 6] = ["price", "preis", "prix", "tarif", "precio", "preco"];

/// The headings of a column in groups, the most specific first. Each is written as [`key`] returns it.
pub(super) fn groups(column: Column) -> &'static [&'static str] {
    match column {
        Column::Event => &[
            "veranstaltungsname nomevenement nomspectacle nombreevento nomeevento",
            "veranstaltung evenement spectacle evento espectaculo espetaculo",
            "titel titre titulo vorstellung concert konzert concierto concerto",
            "nom nome",
            // This is a name in Spanish, but a number in French.
            "nombre",
        ],
        Column::TicketType => &[
            "seattype ticketart tickettyp ticketkategorie kartenart kartentyp preiskategorie preisklasse typebillet typeplace \
             tipoentrada tipoboleto tipobilhete tipoingresso",
            "billet entrada boleto bilhete ingresso",
            "kategorie categorie categoria",
            "tarif tarifa",
            "typ tipo",
        ],
        Column::Price => &[
            "preis prix precio preco",
            "ticketpreis kartenpreis einzelpreis eintrittspreis prixunitaire prixbillet prixttc preciounitario precioentrada precounitario",
            "tarif tarifa valor",
        ],
        Column::Quantity => &[
            "anzahl menge quantite cantidad quantidade qte qtd qtde",
            "ticketstotal totaltickets totalseats availabletickets availableseats kontingent stuckzahl anzahltickets anzahlkarten bestand \
             platze plaetze karten places billets nombreplaces nombrebillets entradas boletos plazas cantidadentradas bilhetes ingressos \
             lugares estoque quantidadeingressos",
            "kapazitat kapazitaet capacite jauge capacidad aforo capacidade lotacao",
        ],
        Column::Location => &[
            "venuename veranstaltungsort spielstatte",
            "ort lieu lugar local ubicacion localizacao",
            "salle recinto",
            "stadt ville ciudad cidade",
        ],
        Column::Kind => &["veranstaltungsart typeevenement tipoevento", "sparte genero"],
        Column::Date => &["datum fecha data", "termin dateevenement fechaevento dataevento"],
        Column::Time => &["uhrzeit heure hora", "beginn horaire horario"],
        Column::Popularity => &["beliebtheit popularitat popularite popularidad popularidade"],
        Column::Currency => &["wahrung waehrung devise monnaie moneda divisa moeda"],
    }
}

/// A heading without its case, accents, punctuation, currency and filler words.
pub(super) fn key(heading: &str) -> String {
    let heading = folded(heading);
    let words = heading.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !FILLERS.contains(word) && currency(word).is_none());
    words.flat_map(|word| word.nfd()).filter(|letter| !is_combining_mark(*letter)).collect()
}

/// Whether a heading is like "VIP price" or `precio_vip`.
pub(super) fn mentions_price(heading: &str) -> bool {
    let key = key(heading);
    PRICE_WORDS.iter().any(|word| key.contains(word))
}
