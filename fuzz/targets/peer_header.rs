//! The head of the first request of a peer's connection, as the link proxies read it: in one piece, and as it arrives.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ticketcd_testbed::net::peer_header::{is_complete, parse};

fuzz_target!(|bytes: &[u8]| {
    let header = parse(bytes);
    assert!(header.authorities.len() <= bytes.len() + 1);
    if is_complete(bytes) {
        // What follows the head changes nothing.
        assert_eq!(parse(&[bytes, b"\r\nX-Server-From: 1\r\n"].concat()), header);
    }
});
