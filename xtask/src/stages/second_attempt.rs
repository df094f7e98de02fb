//! Decides which failed tests get a second attempt.
//!
//! A serious fault, such as two nodes writing to one disk, may show in only one run out of a
//! hundred, and a second attempt would hide it. A test is therefore repeated only if both of these
//! hold:
//!
//! - It merely timed out. A failed assertion and a panic are final.
//! - It is not about safety. In a test of services, locks, fencing, quorum or message order, a
//!   timeout can be the consequence of a broken invariant, or can end the test before it has looked
//!   for one. Besides, in these tests an outage that lasts too long is itself a fault.

use crate::test_counts::TestResult;

/// The modules of tests that are about interfaces, tools and packaging. A module that is not listed
/// counts as a safety test, so a new test is never repeated by accident.
pub(super) const NOT_ABOUT_SAFETY: &[&str] = &[
    "bad_input::",
    "capi::clients::",
    "capi::functions::",
    "corosync::misuse::",
    "corosync::supervision::",
    "daemon::",
    "documents::",
    "edits::",
    "firewall::",
    "formation::",
    "invitation::",
    "lab::",
    "monitoring::",
    "names::",
    "old_library::bad_clients::",
    "old_library::calls::",
    "operator_files::",
    "other_packages::",
    "other_programs::browser::",
    "other_programs::original::",
    "other_programs::reload::",
    "other_programs::tools::",
    "overrides::",
    "pcs::",
    "recordings::",
    "removal::",
    "setup::",
    "start::",
    "tool::",
    "web::",
];

/// The filter expression for the tests to repeat. There is none if all tests have passed, or if one
/// failure is final, because then the run has failed anyway.
pub(super) fn filter(results: &[TestResult]) -> Option<String> {
    let failed: Vec<_> = results.iter().filter(|test| !test.passed).collect();
    if failed.is_empty() || !failed.iter().all(|test| may_be_repeated(test)) {
        return None;
    }
    let filters: Vec<_> = failed.iter().map(|test| format!("test(={})", test.name)).collect();
    Some(filters.join(" | "))
}

fn may_be_repeated(test: &TestResult) -> bool {
    test.timed_out && NOT_ABOUT_SAFETY.iter().any(|module| test.name.starts_with(module))
}

/// Replaces the results of the repeated tests, and keeps their first errors for the summary.
pub(super) fn merge(results: &mut [TestResult], second_attempts: Vec<TestResult>) {
    for second in second_attempts {
        if let Some(first) = results.iter_mut().find(|test| test.name == second.name) {
            let first_error = Some(std::mem::take(&mut first.error));
            *first = TestResult { first_error, ..second };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(name: &str) -> TestResult {
        TestResult { name: name.into(), error: vec!["why".into()], ..TestResult::default() }
    }

    fn timed_out(name: &str) -> TestResult {
        TestResult { timed_out: true, ..failed(name) }
    }

    fn passed(name: &str) -> TestResult {
        TestResult { name: name.into(), passed: true, ..TestResult::default() }
    }

    #[test]
    fn timeouts_of_tools_are_repeated() {
        let results = [timed_out("tool::a"), passed("tool::b"), timed_out("web::c")];
        assert_eq!(filter(&results).unwrap(), "test(=tool::a) | test(=web::c)");
        assert_eq!(filter(&[passed("tool::b")]), None);
    }

    #[test]
    fn assertions_and_safety_tests_are_final() {
        for test in [failed("tool::a"), timed_out("exactly_one::a"), timed_out("new_module::a")] {
            assert_eq!(filter(&[timed_out("web::c"), test]), None);
        }
    }

    #[test]
    fn the_first_error_is_kept_and_a_test_that_did_not_run_again_stays_failed() {
        let mut results = [timed_out("tool::a"), timed_out("tool::b")];
        merge(&mut results, vec![passed("tool::a")]);
        assert!(results[0].passed && !results[1].passed);
        assert_eq!(results[0].first_error, Some(vec!["why".to_owned()]));
    }
}
