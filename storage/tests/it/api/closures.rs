//! Transactions as closures: retries, errors and conflicts.

use kelp_storage::{Error, Keyspace, Result, TransactionOptions, WriteTransaction};

use super::{Machine, keys};

/// Whether a transaction that calls `work` runs again after another writer has set `key`.
fn conflicts(key: &str, work: fn(&mut WriteTransaction, &Keyspace) -> Result<()>) -> Result<bool> {
    let database = Machine::new().builder().open()?;
    let (letters, other) = (database.keyspace("letters")?, database.keyspace("other")?);
    letters.insert("m", "")?;
    let mut runs = 0;
    database.transaction(&[&letters, &other], |attempt| {
        runs += 1;
        work(attempt, &letters)?;
        if runs == 1 {
            letters.insert(key, "")?;
        }
        attempt.insert(&other, "key", "")
    })?;
    assert!(other.contains_key("key")?);
    Ok(runs == 2)
}

#[test]
fn a_transaction_runs_again_only_if_its_keys_were_written() -> Result<()> {
    type Work = fn(&mut WriteTransaction, &Keyspace) -> Result<()>;
    let cases: [(Work, &str, &str); 7] = [
        (|attempt, at| attempt.get(at, "a").map(drop), "a", "b"),
        (|attempt, at| attempt.ttl(at, "a").map(drop), "a", "b"),
        (
            |attempt, at| attempt.range(at, "a".."c").map(drop),
            "b",
            "c",
        ),
        (|attempt, at| attempt.prefix(at, "a").map(drop), "ab", "b"),
        (
            |attempt, at| attempt.first_key_value(at).map(drop),
            "a",
            "z",
        ),
        (|attempt, at| attempt.last_key_value(at).map(drop), "z", "a"),
        (|attempt, at| attempt.remove_range(at, "a".."c"), "b", "c"),
    ];
    for (number, (work, inside, outside)) in cases.into_iter().enumerate() {
        assert!(conflicts(inside, work)?, "case {number}");
        assert!(!conflicts(outside, work)?, "case {number}");
    }
    Ok(())
}

#[test]
fn attempts_are_limited() -> Result<()> {
    let database = Machine::new().builder().open()?;
    let hot = database.keyspace("hot")?;
    let (options, mut runs) = (TransactionOptions::default().attempts_max(3), 0);
    let result = database.transaction_with(&[&hot], options, |attempt| {
        runs += 1;
        hot.insert("key", "theirs")?;
        attempt.insert(&hot, "key", "ours")
    });
    assert!(matches!(result, Err(Error::Conflict)));
    assert_eq!((runs, hot.get("key")?), (3, Some("theirs".into())));
    Ok(())
}

#[test]
fn an_error_of_the_closure_rolls_back_and_is_returned() -> Result<()> {
    let database = Machine::new().builder().open()?;
    let accounts = database.keyspace("accounts")?;
    let options = TransactionOptions::default();
    let result: Result<(), Box<dyn std::error::Error>> =
        database.transaction_with(&[&accounts], options, |attempt| {
            attempt.insert(&accounts, "key", "")?;
            Err("too little money".into())
        });
    assert!(result.is_err_and(|error| error.to_string() == "too little money"));
    assert!(accounts.is_empty()?);
    Ok(())
}

#[test]
fn a_transaction_may_write_while_it_iterates() -> Result<()> {
    let database = Machine::new().builder().open()?;
    let letters = database.keyspace("letters")?;
    letters.insert("a", "")?;
    database.transaction(&[&letters], |attempt| {
        attempt.insert(&letters, "b", "")?;
        for entry in attempt.iter(&letters)? {
            let (key, _) = entry?;
            attempt.insert(&letters, [b"x", &key[..]].concat(), "")?;
            attempt.remove(&letters, key)?;
        }
        Ok(())
    })?;
    assert_eq!(keys(letters.iter())?, ["xa", "xb"]);
    Ok(())
}

#[test]
fn an_update_runs_again_on_the_value_of_the_other_writer() -> Result<()> {
    let words = Machine::new().builder().open()?.keyspace("words")?;
    let mut interference = Some("theirs");
    let old = words.fetch_update("key", |old| {
        if let Some(value) = interference.take() {
            words.insert("key", value).expect("the disk works");
        }
        old.map_or(Some(b"ours".to_vec()), |old| {
            Some([old, &b"+ours"[..]].concat())
        })
    })?;
    assert_eq!(old, Some("theirs".into()));
    assert_eq!(words.take("key")?, Some("theirs+ours".into()));
    assert_eq!(words.take("key")?, None);
    Ok(())
}
