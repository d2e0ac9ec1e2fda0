//! The lesson in which a class buys seats, from the phones and from the projector.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use serde_json::Value;

use crate::browser::{self, OpenPage};
use crate::live::{Run, SIZE, keep};
use crate::slides::{check_slide, go_on, is_slide, reload_slide, shows, step_through, stumble_through};
use crate::support::orders::reconciled_orders;
use crate::support::{chromium, read_json, ticketcd};

const PHONE: (u32, u32) = (360, 740);

/// Lets the page's next request hang until the page aborts it.
const LOSE_A_RESPONSE: &str = "{
    const working = fetch;
    window.fetch = (_, options) => new Promise((_, reject) => {
        Object.assign(window, { fetch: working, hasLost: true });
        options?.signal?.addEventListener('abort', () => reject(new Error('aborted')));
    });
    true
}";

/// A lesson that waits for its teacher.
struct Class {
    run: Run,
    address: String,
    token: String,
    /// The path of the students' link.
    link: String,
}

impl Class {
    /// The built-in lesson, with a pause that is long enough for two browsers on a busy machine.
    fn begin(directory: &Path) -> Self {
        let scenario = directory.join("seats.toml");
        std::fs::write(&scenario, include_str!("../../scenarios/lessons/seats.toml").replace("pause = \"2s\"", "pause = \"5s\"")).unwrap();
        let run = Run::start(&["lesson", scenario.to_str().unwrap()], &directory.join("out"), None);
        let (address, token) = run.url.trim_start_matches("http://").split_once("/?token=").unwrap();
        let mut class = Self { address: address.to_owned(), token: token.to_owned(), link: String::new(), run };
        let link = class.until(|picture| picture["classroom"]["room"]["next"]["number"] == 1)["classroom"]["link"].clone();
        class.link = link.as_str().unwrap().strip_prefix(&format!("http://{}", class.address)).unwrap().to_owned();
        class
    }

    fn request(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        let head = format!("{method} {path} HTTP/1.1\r\nhost: {}\r\nx-ticketcd: test\r\nconnection: close", self.address);
        stream.write_all(format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        (response.split(' ').nth(1).unwrap().parse().unwrap(), response.split_once("\r\n\r\n").unwrap().1.to_owned())
    }

    fn teacher(&self, path: &str, body: &str) -> (u16, String) {
        self.request("POST", &format!("{path}?token={}", self.token), body)
    }

    fn join(&self, name: &str) -> (u16, String) {
        self.request("POST", &format!("{}/join", self.link), name)
    }

    fn buy(&self, phone: &str, seat: usize) -> u16 {
        self.request("POST", &format!("{}/buy?phone={phone}", self.link), &seat.to_string()).0
    }

    /// Polls a path until its JSON satisfies the condition.
    fn poll(&self, path: &str, holds: impl Fn(&Value) -> bool) -> Value {
        let since = Instant::now();
        loop {
            let (status, body) = self.request("GET", path, "");
            assert!(status == 200 && since.elapsed() < Duration::from_secs(90), "{status}: {body}");
            let value = serde_json::from_str(&body).unwrap();
            if holds(&value) {
                return value;
            }
            std::thread::sleep(Duration::from_millis(250));
        }
    }

    /// Waits until the projector's data satisfies the condition.
    fn until(&self, holds: impl Fn(&Value) -> bool) -> Value {
        self.poll(&format!("/picture?token={}", self.token), holds)
    }

    /// What the shop told a phone about its first order.
    fn told(&self, phone: &str) -> String {
        let view = self.poll(&format!("{}/hall?phone={phone}", self.link), |view| view["taps"][0]["told"] != "waiting");
        view["taps"][0]["told"].as_str().unwrap().to_owned()
    }

    fn start_round(&self, number: u32) {
        self.until(|picture| picture["classroom"]["room"]["next"]["number"] == number);
        assert_eq!(self.teacher("/round/start", "").0, 204);
        self.until(|picture| picture["is_open"] == true && picture["classroom"]["room"]["stage"] == "open");
    }
}

/// The users whom the export of a round gives each seat to.
fn exported_owners(round: &Path) -> BTreeMap<u64, BTreeSet<String>> {
    let mut owners: BTreeMap<u64, BTreeSet<String>> = BTreeMap::new();
    for order in reconciled_orders(round).into_iter().filter(|order| order["tickets"] == "1") {
        let seats: BTreeMap<String, Vec<u64>> = serde_json::from_str(&order["seats"]).unwrap();
        owners.entry(seats.values().flatten().copied().exactly_one().ok().unwrap()).or_default().insert(order["user"].clone());
    }
    owners
}

fn has_text(id: &str, text: &str) -> String {
    format!("document.getElementById('{id}')?.innerText.includes({text:?}) === true")
}

fn click(page: &mut OpenPage, id: &str) {
    page.wait_for(&format!("document.getElementById('{id}')?.checkVisibility() === true && !document.getElementById('{id}').disabled"));
    page.evaluate(&format!("document.getElementById('{id}').click()"));
}

/// Checks the layout of a student's page, and keeps its picture.
fn check_phone(phone: &mut OpenPage, picture: &str) {
    for size in [browser::PHONE, PHONE] {
        phone.resize(size);
        let problems = phone.layout_problems();
        assert!(problems.is_empty(), "{picture} at {size:?}: {problems:#?}");
    }
    keep(phone, picture);
}

#[test]
fn two_phones_get_the_same_seat_in_the_first_round_and_only_one_does_in_the_second() {
    let (chromium, directory) = (chromium(), tempfile::tempdir().unwrap());
    let class = Class::begin(directory.path());
    let mut projector = OpenPage::open(&chromium, &class.run.url, SIZE, false);
    let names = ["<i>Row</i> A", "=Aisle"];
    let mut phones = names.map(|name| {
        let mut phone = OpenPage::open(&chromium, &format!("http://{}{}", class.address, class.link), PHONE, false);
        phone.wait_for("document.getElementById('join')?.checkVisibility() === true");
        check_phone(&mut phone, "phone-join.png");
        phone.evaluate(&format!("document.getElementById('name').value = {name:?}; document.querySelector('form button').click()"));
        phone.wait_for(&has_text("stage", name));
        check_phone(&mut phone, "phone-waiting.png");
        phone
    });
    projector.wait_for(&is_slide("question"));
    check_slide(&mut projector);
    go_on(&mut projector, "Next");
    projector.wait_for(&format!("{} && document.getElementById('qr').naturalWidth > 0", has_text("students", "2 phones")));
    assert_eq!(projector.evaluate("location.search"), "", "the class can read the address bar");
    check_slide(&mut projector);
    keep(&mut projector, "class-joining.png");

    go_on(&mut projector, "Start round 1");
    phones.iter_mut().for_each(|phone| click(phone, "seat-5"));
    phones[1].wait_for(&has_text("answer", "eat 5"));
    check_phone(&mut phones[1], "phone-buying.png");
    for (phone, other) in phones.iter_mut().zip(names.iter().rev()) {
        phone.wait_for(&has_text("answer", &format!("Seat 5 is yours, but it was also sold to {other}")));
    }
    check_phone(&mut phones[0], "phone-sold-twice.png");
    projector.wait_for(&format!("{} && {}", has_text("hall", names[0]), has_text("hall", names[1])));
    assert_eq!(projector.evaluate("document.querySelector('#hall .twice').innerText.includes('sold twice')"), true);
    check_slide(&mut projector);
    keep(&mut projector, "class-sold-twice.png");
    // A phone that has slept loads the page again. The other one has lost its storage, as in an app's built-in browser.
    for (phone, change) in phones.iter_mut().zip(["history.replaceState(null, '', location.pathname)", "localStorage.clear()"]) {
        phone.evaluate(&format!("{change}; window.isOld = true; location.reload()"));
        phone.wait_for(&format!("!window.isOld && {}", has_text("mine", "Your seat: 5")));
    }
    // Each page loses a response, and has to notice that by itself before the lesson can go on.
    phones.iter_mut().chain([&mut projector]).for_each(|page| drop(page.evaluate(LOSE_A_RESPONSE)));
    projector.wait_for("window.hasLost === true");

    go_on(&mut projector, "End the round");
    projector.wait_for(&format!("{} && {}", has_text("title", "1 seat was sold twice"), has_text("hall", "sold twice")));
    keep(&mut projector, "class-verdict.png");
    go_on(&mut projector, "step by step");
    assert_eq!(projector.evaluate(&format!("{} && !({})", has_text("race", "is free"), has_text("race", "buys seat 5"))), true);
    click(&mut projector, "back");
    let slides = step_through(&mut projector, "round");
    for part in ["How seat 5 was sold twice", "believes that seat 5 is theirs", names[0], "both of you"] {
        assert!(slides.contains(part), "no {part:?} in {slides}");
    }

    go_on(&mut projector, "Start round 2");
    for phone in &mut phones {
        phone.wait_for(&format!("window.hasLost && {}", has_text("stage", "Round 2: tap")));
    }
    // The second phone's button may be disabled already, and the test is about what etcd decides.
    phones.iter_mut().for_each(|phone| drop(phone.evaluate("buy(5)")));
    let won = phones.each_mut().map(|phone| {
        phone.wait_for(&format!("{} || {}", has_text("answer", "Seat 5 is yours."), has_text("answer", "Seat 5 went to")));
        phone.evaluate(&has_text("mine", "Your seat: 5")) == true
    });
    assert_ne!(won[0], won[1]);
    check_phone(&mut phones[usize::from(won[1])], "phone-won.png");
    check_phone(&mut phones[usize::from(won[0])], "phone-lost.png");
    projector.wait_for(&has_text("hall", "5 (1 refused)"));
    check_slide(&mut projector);
    keep(&mut projector, "class-second-round.png");
    go_on(&mut projector, "End the round");
    projector.wait_for(&format!(
        "{} && {}",
        has_text("title", "Every sold seat has one owner."),
        has_text("details", "1 order was refused")
    ));
    let slides = step_through(&mut projector, "end");
    assert!(slides.contains("for only one buyer") && !slides.contains("both of you") && !slides.contains("never at stake"), "{slides}");
    class.run.end(0);
    for page in phones.iter_mut().chain([&mut projector]) {
        page.wait_for(&shows("The lesson is over."));
    }
    assert_eq!(projector.evaluate("document.getElementById('qr').checkVisibility()"), false);
    check_phone(&mut phones[0], "phone-end.png");

    // The export keeps a spreadsheet from reading a name as a formula.
    let exported = [names[0].to_owned(), format!("'{}", names[1])];
    assert_eq!(exported_owners(&directory.path().join("out/round-1")), [(5, exported.clone().into())].into());
    assert_eq!(exported_owners(&directory.path().join("out/round-2")), [(5, [exported[usize::from(won[1])].clone()].into())].into());
}

#[test]
fn a_clumsy_teacher_and_a_late_student_still_get_through_the_lesson() {
    let chromium = chromium();
    let directory = tempfile::tempdir().unwrap();
    let class = Class::begin(directory.path());
    let phones = ["Maximiliane Wolf", "Konstantin Meyer"].map(|name| class.join(name).1);
    let mut late = OpenPage::open(&chromium, &format!("http://{}{}", class.address, class.link), PHONE, false);
    late.wait_for(&shows("up to 16 characters"));
    late.evaluate("byId('name').value = 'Maximiliane Wolfsberge'; document.querySelector('form button').click()");
    late.wait_for(&has_text("answer", "has 22 characters"));
    check_phone(&mut late, "phone-long-name.png");

    // The round ends while its only order is being paid for.
    class.start_round(1);
    assert_eq!([class.buy(&phones[0], 1), class.teacher("/round/end", "").0], [200, 204]);
    let mut projector = OpenPage::open(&chromium, &class.run.url, SIZE, false);
    class.run.watched_during(|| {
        let slides = stumble_through(&mut projector, "round");
        assert!(slides.contains("nobody got the same seat") && slides.contains("Try round 1 again"), "{slides}");
        projector.double_click("next");
        reload_slide(&mut projector);
        projector.wait_for(&has_text("next", "Repeat round 1"));
        projector.double_click("next");
        projector.wait_for(&has_text("next", "End the round"));
        assert_eq!(phones.each_ref().map(|phone| class.buy(phone, 5)), [200, 200]);
        projector.wait_for(&has_text("hall", "sold twice"));
        reload_slide(&mut projector);
        projector.double_click("kill-leader");
        projector.wait_for(&has_text("title", "A member is down"));
        assert_eq!(projector.evaluate(&format!("{} && byId('refused').textContent === ''", has_text("hint", "Join at"))), true);
        check_slide(&mut projector);
        keep(&mut projector, "class-long-names.png");
        // Ctrl-C ends the lesson, but not before the class has seen the result and the answer.
        class.run.interrupt();
        let slides = stumble_through(&mut projector, "end");
        assert!(slides.contains("sold twice") && slides.contains("both of you"), "{slides}");
    });
    projector.double_click("next");
    class.run.end(130);
    late.wait_for(&shows("The lesson is over."));
    assert_eq!(read_json(&directory.path().join("out/round-1-try-2/result.json"))["faults"].as_array().unwrap().len(), 1);
}

#[test]
#[ignore = "extended"]
fn a_class_that_never_collides_is_told_so_and_still_gets_the_answer() {
    let directory = tempfile::tempdir().unwrap();
    let class = Class::begin(directory.path());
    let phones = ["A", "B"].map(|name| class.join(name).1);
    for (attempt, round) in [1, 1, 1, 2].into_iter().enumerate() {
        if attempt > 0 {
            class.until(|picture| picture["classroom"]["room"]["remark"].as_str().unwrap().contains("nobody got the same seat"));
        }
        class.start_round(round);
        assert_eq!([class.buy(&phones[0], 1), class.buy(&phones[1], 2)], [200, 200]);
        assert_eq!(phones.each_ref().map(|phone| class.told(phone)), ["sold", "sold"]);
        assert_eq!(class.teacher("/round/end", "").0, 204);
    }
    // The page stays open for a viewer who has a name.
    class.poll(&format!("/picture?token={}&viewer=test", class.token), |picture| picture["verdict"][0] == "Answer 3: both of you.");
    class.run.end(5);
}

#[test]
fn three_hundred_phones_buy_while_the_leader_is_killed_and_one_floods_the_server() {
    let directory = tempfile::tempdir().unwrap();
    let class = Class::begin(directory.path());
    let phones = (0..300).map(|number| class.join(&format!("phone {number}")).1).collect_vec();
    let flooder = class.join("flooder").1;
    class.start_round(1);
    assert_eq!([class.buy(&phones[0], 1), class.buy(&phones[1], 1), class.teacher("/round/end", "").0], [200, 200, 204]);
    class.start_round(2);
    class.until(|picture| picture["picture"]["members"].as_array().unwrap().contains(&"leads".into()));
    assert_eq!(class.teacher("/faults", r#"{"kill":{"target":"leader","restart_after":"2s"}}"#).0, 204);

    // Eight seats stay free, so that the round does not end by itself.
    let (seat_of, is_done) = (|number: usize| number % 40 + 1, AtomicBool::new(false));
    let (told, refused) = std::thread::scope(|scope| {
        let flood = scope.spawn(|| {
            let requests = (0..1_000_000).take_while(|sent| *sent < 500 || !is_done.load(Ordering::Relaxed));
            requests.filter(|_| class.buy(&flooder, 0) == 429).count()
        });
        let (class, rush) = (&class, phones.iter().enumerate());
        let rush = rush.map(|(number, phone)| scope.spawn(move || (class.buy(phone, seat_of(number)), class.told(phone)))).collect_vec();
        let told = rush.into_iter().map(std::thread::ScopedJoinHandle::join).collect_vec();
        is_done.store(true, Ordering::Relaxed);
        (told.into_iter().map(Result::unwrap).collect_vec(), flood.join().unwrap())
    });
    assert!(refused > 0 && told.iter().all(|(status, _)| *status == 200), "{refused} refused; {told:?}");
    let winners =
        told.iter().positions(|(_, told)| told == "sold").map(|number| (seat_of(number), format!("phone {number}"))).collect_vec();
    assert!(!winners.is_empty() && winners.iter().map(|(seat, _)| seat).all_unique(), "{winners:?}");
    class.until(|picture| winners.iter().all(|(seat, name)| picture["classroom"]["room"]["seats"][seat - 1] == serde_json::json!([name])));
    assert_eq!(class.teacher("/round/end", "").0, 204);
    class.run.end(0);

    let round = directory.path().join("out/round-2");
    let owners = exported_owners(&round);
    assert!(winners.iter().all(|(seat, name)| owners[&(*seat as u64)] == [name.clone()].into()), "{owners:?}");
    let mut losers = told.iter().positions(|(_, told)| told == "taken" || told == "failed");
    assert!(losers.all(|number| owners.values().flatten().all(|owner| *owner != format!("phone {number}"))));
    let outcomes: BTreeMap<_, _> =
        reconciled_orders(&round).into_iter().map(|order| (order["user"].clone(), order["outcome"].clone())).collect();
    for (number, (_, told)) in told.iter().enumerate() {
        let expected = match told.as_str() {
            "sold" => "sold",
            "taken" => "declined",
            _ => "failed",
        };
        assert_eq!(outcomes[&format!("phone {number}")], expected, "phone {number} was told `{told}`");
    }
    // The checks know the two students who collided as buyers 0 and 1.
    for file in ["summary.md", "report.html", "result.json"] {
        let text = std::fs::read_to_string(directory.path().join("out/round-1").join(file)).unwrap();
        assert!(text.contains("phone 0") && text.contains("phone 1") && !text.contains("buyer 0"), "{file}: {text}");
    }
    assert_eq!(read_json(&round.join("result.json"))["faults"][0]["kind"], "kill");
}

#[test]
fn the_students_link_opens_none_of_the_teachers_routes_and_refuses_what_is_beyond_the_limits() {
    let directory = tempfile::tempdir().unwrap();
    let class = Class::begin(directory.path());
    let phone = class.join("A").1;
    let gets = ["/picture", "/metrics", "/report.html", "/qr.svg"].map(|path| ("GET", path));
    for (method, path) in
        gets.into_iter().chain(["/faults", "/heal", "/round/start", "/round/end", "/lesson/end"].map(|path| ("POST", path)))
    {
        for query in [String::new(), format!("?token={phone}&phone={phone}"), format!("?token={}", &class.link[1..])] {
            assert_eq!(class.request(method, &format!("{path}{query}"), "").0, 403, "{path}{query}");
        }
        assert_eq!(class.request(method, &format!("{}{path}?phone={phone}", class.link), "").0, 404, "{path}");
    }
    for path in [class.link.clone(), format!("{}/hall?phone={phone}", class.link), "/".to_owned(), "/phone.js".to_owned()] {
        let (status, body) = class.request("GET", &path, "");
        assert!(status == 200 && !body.contains(&class.token), "{path}: {body}");
    }
    assert_eq!(["a", "\u{1b}[2J", &"x".repeat(17), &"x".repeat(300)].map(|name| class.join(name).0), [409, 400, 400, 413]);
    assert_eq!([class.buy(&phone, 1), class.buy("guessed", 1)], [409, 401]);
    assert_eq!(class.teacher("/lesson/end", "").0, 409, "the rounds are still to come");
    class.run.interrupt();
    class.run.end(130);
}

#[test]
fn the_lesson_works_in_an_empty_room_without_a_page() {
    let directory = tempfile::tempdir().unwrap();
    let output = ticketcd(&["lesson", "seats", "--out"]).arg(directory.path()).run();
    let mut rest = output.expect_code(0).stdout.as_str();
    for part in ["Round 1", "VIOLATION", "Robot", "should have been refused", "Round 2", "PASS", "Answer 3"] {
        rest = rest.split_once(part).unwrap_or_else(|| panic!("no {part:?} in its place: {output}")).1;
    }
}
