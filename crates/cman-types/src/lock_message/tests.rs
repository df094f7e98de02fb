//! Checks each kind of message against what the release that introduced it sends. During a rolling
//! upgrade, nodes with different releases have to understand each other.
//!
//! These messages travel between nodes as lock requests that can never win their lock. The `name`
//! of the lock gives the subject, the request's `rank` serves as a type code, and its `note` is the
//! payload. So the numbers in these tests are type codes.

use super::*;
use crate::lock::LockKind;
use core::time::Duration;

const INQUIRY_NAME: &str = "service/?/1.7";
const FAILURE_NAME: &str = "service/?/failure/db";

/// Returns a lock request that carries a message. Its kind and flags are the same in all releases.
fn carrier_request(name: &str, rank: u32, note: &str) -> LockTerms {
    LockTerms {
        name: LockName::new(name).unwrap(),
        kind: LockKind::Process,
        rank,
        is_try: false,
        is_candidate: false,
        is_occupied: false,
        note: note.to_owned(),
    }
}

/// Checks that the message is written as this request, and that the request is read back as it.
#[track_caller]
fn assert_travels_as(message: LockMessage<'_>, name: &str, rank: u32, note: &str) {
    let request = carrier_request(name, rank, note);
    assert_eq!(message.encode().unwrap(), request);
    assert_eq!(LockMessage::decode(&request), Some(message));
}

#[track_caller]
fn assert_part_travels_as(part: InquiryPart<'_>, rank: u32, note: &str) {
    let name = LockName::new(INQUIRY_NAME).unwrap();
    assert_travels_as(LockMessage::Inquiry { name: &name, part }, INQUIRY_NAME, rank, note);
}

fn failure(detail: FailureDetail<'_>) -> LockMessage<'_> {
    LockMessage::Failure { service: "db", detail }
}

#[test]
fn the_inquiries_of_release_0_4_0_keep_their_encoding() {
    for (kind, rank, argument) in [
        (QuestionKind::Describe, 1, "db.service"),
        (QuestionKind::Retry, 2, "db"),
        (QuestionKind::Restart, 3, "db"),
        (QuestionKind::Address, 4, "10.0.0.8 eth1"),
        (QuestionKind::Version, 9, "7"),
    ] {
        assert_part_travels_as(InquiryPart::Question(kind, argument), rank, argument);
    }

    assert_part_travels_as(InquiryPart::Piece { index: 0, text: "{" }, 1000, "{");
    assert_part_travels_as(InquiryPart::Piece { index: 1, text: "}" }, 1001, "}");

    for (line, rank, note) in [
        (AnswerLine::Begun, 100, ""),
        (AnswerLine::Unit("text".into()), 101, "text"),
        (AnswerLine::Enabled("text".into()), 102, "text"),
        (AnswerLine::Remark("text".into()), 103, "text"),
        (AnswerLine::Obstacle("text".into()), 104, "text"),
        (AnswerLine::NeedsTime("text".into()), 105, "text"),
        (AnswerLine::NeedsCheck("text".into()), 106, "text"),
        (AnswerLine::Done, 199, ""),
    ] {
        assert_part_travels_as(InquiryPart::Answer(line), rank, note);
    }
}

#[test]
fn the_warning_of_release_0_5_0_keeps_its_encoding() {
    let warning = LockMessage::Warning { service: "db", text: "its disk is worn" };
    assert_travels_as(warning, "service/?/warning/db", 900, "its disk is worn");
}

#[test]
fn the_failure_details_of_release_0_5_0_keep_their_encoding() {
    let left = Some(Duration::from_secs(20));
    for (detail, rank, note) in [
        (FailureDetail::Pause { left, had_run: true }, 901, "20"),
        (FailureDetail::Pause { left, had_run: false }, 902, "20"),
        (FailureDetail::LogLine { index: 0, text: "starting" }, 910, "starting"),
        (FailureDetail::LogLine { index: 1, text: "no space" }, 911, "no space"),
    ] {
        assert_travels_as(failure(detail), FAILURE_NAME, rank, note);
    }
}

#[test]
fn the_interruptions_of_release_0_6_0_keep_their_encoding() {
    let unnoticed = FailureDetail::Unnoticed(Duration::from_millis(1500));
    assert_travels_as(failure(unnoticed), FAILURE_NAME, 903, "1500");
    assert_travels_as(failure(FailureDetail::Requested), FAILURE_NAME, 904, "");
}

#[test]
fn the_past_fencing_of_release_0_6_0_keeps_its_encoding() {
    assert_travels_as(LockMessage::PastFencing { service: "db" }, "service/?/tried/db", 941, "");
}

#[test]
fn ordinary_locks_and_unknown_or_damaged_messages_are_ignored() {
    for (name, rank, note) in [
        ("job", 1, "db"),
        ("service/db", 1, "db"),
        ("service/?/drbd/lock/db/2", 920, ""),
        ("service/?/tried/db", 940, ""),
        ("service/?/tried/db", 942, ""),
        ("service/?alert/unknown", 0, ""),
        ("service/?alert/test/1.7", 0, "not a number"),
        (FAILURE_NAME, 903, "not a number"),
        (INQUIRY_NAME, 8, ""),
    ] {
        let request = carrier_request(name, rank, note);
        assert_eq!(LockMessage::decode(&request), None, "{request:?}");
    }
}

#[test]
fn a_damaged_pause_or_an_unknown_detail_still_shows_that_the_service_has_failed() {
    let damaged = carrier_request(FAILURE_NAME, 901, "not a number");
    let pause = FailureDetail::Pause { left: None, had_run: true };
    assert_eq!(LockMessage::decode(&damaged), Some(failure(pause)));

    let unknown = carrier_request(FAILURE_NAME, 905, "");
    assert_eq!(LockMessage::decode(&unknown), Some(failure(FailureDetail::Unknown { rank: 905 })));
}
