use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_seams::{ManualClock, SeededRng, SteppedExecutor};
use kelp_state::access::Password;

use super::*;

type Pending<'a> = BoxFuture<'a, Result<Credential, AccessRefusal>>;

struct Fixture {
    logins: Logins,
    executor: SteppedExecutor,
    clock: Arc<ManualClock>,
}

impl Fixture {
    fn new() -> Self {
        let clock = Arc::new(ManualClock::new());
        let seam = || Arc::clone(&clock) as Arc<dyn Clock>;
        let executor = SteppedExecutor::new(seam());
        Self {
            logins: Logins::start(&executor, seam(), &SeededRng::new(1), Arc::default()),
            executor,
            clock,
        }
    }

    fn begin<'a>(&'a self, host: u8, user: &'a Arc<User>, password: &'a str) -> Pending<'a> {
        let (address, name) = ([10, 0, 0, host].into(), user.name().as_bytes());
        let known = Some(user).filter(|user| !user.passwords.is_empty());
        let login = self
            .logins
            .verify(address, name, known, password.as_bytes());
        login.boxed()
    }

    /// Whether the login succeeds without a step of the job. Otherwise its client leaves.
    fn is_quick(&self, host: u8, user: &Arc<User>, password: &str) -> bool {
        let answer = self.begin(host, user, password).now_or_never();
        answer.map(Result::unwrap).is_some()
    }

    /// The answers after all steps that are due, to logins that must all wait.
    fn answers(&self, mut logins: Vec<Pending<'_>>) -> Vec<Option<Result<(), AccessRefusal>>> {
        for login in &mut logins {
            assert_eq!(login.now_or_never(), None);
        }
        self.executor.run_until_idle();
        let answer = |login: Pending<'_>| Some(login.now_or_never()?.map(drop));
        logins.into_iter().map(answer).collect()
    }

    fn slow(
        &self,
        host: u8,
        user: &Arc<User>,
        password: &str,
    ) -> Option<Result<(), AccessRefusal>> {
        self.answers(vec![self.begin(host, user, password)])
            .remove(0)
    }

    fn hash_count(&self) -> u64 {
        self.logins.shared.metrics.hash_count()
    }
}

/// A user with the passwords `chosen` and `generated`.
fn user() -> Arc<User> {
    let salt = [7; 16];
    let password = |number, kind, hash| Password { number, kind, hash };
    let [chosen, generated] =
        ["chosen", "generated"].map(|text| PasswordDigest::of(text.as_bytes()));
    Arc::new(User {
        is_on: true,
        salt,
        passwords: vec![
            password(1, PasswordKind::Chosen, chosen.slow_hash(&salt)),
            password(2, PasswordKind::Generated, generated.quick_hash(&salt)),
        ],
        ..User::new("app")
    })
}

const WRONG: Option<Result<(), AccessRefusal>> = Some(Err(AccessRefusal::WrongLogin));

#[test]
fn equal_attempts_of_all_sources_cost_one_hash_and_a_right_one_is_remembered() {
    let (fixture, user) = (Fixture::new(), user());
    for (password, expected, hash_count) in [("chosen", Some(Ok(())), 1), ("old", WRONG, 2)] {
        let logins = (0..200).map(|number| fixture.begin(number % 5, &user, password));
        assert_eq!(fixture.answers(logins.collect()), vec![expected; 200]);
        assert_eq!(fixture.hash_count(), hash_count);
    }
    assert!(fixture.is_quick(9, &user, "chosen"));
    assert!(fixture.is_quick(9, &user, "generated"));
    assert!(!fixture.is_quick(9, &user, "old"));
}

#[test]
fn a_remembered_password_ends_when_it_is_removed_or_its_user_is_off() {
    let (fixture, user) = (Fixture::new(), user());
    assert_eq!(fixture.slow(1, &user, "chosen"), Some(Ok(())));
    let (mut removed, mut off) = ((*user).clone(), (*user).clone());
    removed.passwords.remove(0);
    off.is_on = false;
    for changed in [removed, off] {
        assert_eq!(fixture.slow(1, &Arc::new(changed), "chosen"), WRONG);
    }
}

#[test]
fn each_unknown_user_costs_a_hash_like_a_wrong_password() {
    let fixture = Fixture::new();
    for name in ["one", "two"] {
        assert_eq!(fixture.slow(1, &Arc::new(User::new(name)), "guess"), WRONG);
    }
    assert_eq!(fixture.hash_count(), 2);
}

#[test]
fn a_source_over_its_limit_gets_quick_answers_only_for_its_own_passwords() {
    let (fixture, user) = (Fixture::new(), user());
    assert_eq!(fixture.slow(2, &user, "chosen"), Some(Ok(())));
    assert!(fixture.is_quick(1, &user, "generated"));
    // None of them has failed yet, and their clients have left.
    for guess in 0..10 {
        assert!(!fixture.is_quick(1, &user, &guess.to_string()));
    }
    assert!(fixture.is_quick(1, &user, "generated"));
    assert!(fixture.is_quick(3, &user, "chosen"));
    assert_eq!(fixture.slow(1, &user, "chosen"), None);
    fixture.clock.advance(Duration::from_secs(1));
    assert_eq!(fixture.slow(1, &user, "chosen"), Some(Ok(())), "no lockout");
    assert!(fixture.is_quick(1, &user, "chosen"));
}

#[test]
fn a_slowed_source_with_too_many_attempts_is_told_that_the_node_is_busy() {
    let (fixture, user) = (Fixture::new(), user());
    for _ in 0..10 {
        assert_eq!(fixture.slow(1, &user, "old"), WRONG);
    }
    let begin = |guess: u32| fixture.begin(1, &user, &guess.to_string()).now_or_never();
    let answers: Vec<_> = (0..17).map(begin).collect();
    assert_eq!(answers[15..], [None, Some(Err(AccessRefusal::Busy))]);
}
