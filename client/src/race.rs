//! Dials the addresses of a name with staggered starts ("Happy Eyeballs", RFC 8305).

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::time::sleep;

/// How long an address is waited for before the next is tried as well, as RFC 8305 recommends.
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// The minimum delay between dials, to avoid a burst.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// All dials start within this time, so the last one fits in the default 1 s connect timeout.
const ALL_BEGUN: Duration = Duration::from_millis(600);

/// Returns the first successful `dial` and drops the others, or returns the last error. `addresses`
/// must not be empty.
pub(crate) async fn first_of<T, E, F>(
    addresses: &[SocketAddr],
    mut dial: impl FnMut(SocketAddr) -> F,
) -> Result<T, E>
where
    F: Future<Output = Result<T, E>>,
{
    let count = u32::try_from(addresses.len()).unwrap_or(u32::MAX).max(1);
    let pause = (ALL_BEGUN / count).clamp(PAUSE_MIN, PAUSE_MAX);
    let mut waiting = interleave(addresses).into_iter();
    let mut dialling = FuturesUnordered::new();
    loop {
        dialling.extend(waiting.next().map(&mut dial));
        let is_last = waiting.len() == 0;
        let ended = tokio::select! {
            biased;
            ended = dialling.next() => ended.expect("an address is dialled"),
            () = sleep(pause), if !is_last => continue,
        };
        match ended {
            Err(_) if !(dialling.is_empty() && is_last) => {}
            decided => return decided,
        }
    }
}

/// Interleaves IPv4 and IPv6 addresses, because often one whole family is unreachable.
fn interleave(addresses: &[SocketAddr]) -> Vec<SocketAddr> {
    let Some(first) = addresses.first() else {
        return Vec::new();
    };
    let (same, others): (Vec<SocketAddr>, Vec<SocketAddr>) = addresses
        .iter()
        .partition(|address| address.is_ipv4() == first.is_ipv4());
    let pairs = (0..addresses.len()).flat_map(|index| [same.get(index), others.get(index)]);
    pairs.flatten().copied().collect()
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::future::pending;

    use tokio::time::Instant;

    use super::*;

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_address_delays_the_next_by_a_quarter_of_a_second() {
        let found = addresses(&["10.0.0.1:1", "10.0.0.2:1"]);
        let begun = Instant::now();
        let answered = first_of(&found, |address| async move {
            if address.ip().to_string() == "10.0.0.1" {
                pending::<()>().await;
            }
            Ok::<_, ()>(address)
        });
        assert_eq!(answered.await, Ok(found[1]));
        assert_eq!(begun.elapsed(), PAUSE_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_of_many_silent_addresses_is_reached_within_a_second() {
        let found: Vec<SocketAddr> = (1..=20)
            .map(|last| SocketAddr::from(([10, 0, 0, last], 1)))
            .collect();
        let begun = Instant::now();
        let answered = first_of(&found, |address| async move {
            if address.ip().to_string() != "10.0.0.20" {
                pending::<()>().await;
            }
            Ok::<_, ()>(address)
        });
        assert_eq!(answered.await, Ok(found[19]));
        assert!(begun.elapsed() < ALL_BEGUN, "{:?}", begun.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn refused_dials_move_on_at_once_and_return_the_last_error() {
        let found = addresses(&["10.0.0.1:1", "10.0.0.2:1", "[fd00::1]:1"]);
        let asked = RefCell::new(Vec::new());
        let begun = Instant::now();
        let refused = first_of(&found, |address| {
            asked.borrow_mut().push(address);
            async move { Err::<(), _>(address) }
        });
        assert_eq!(refused.await, Err(found[1]));
        assert_eq!(begun.elapsed(), Duration::ZERO);
        // The other family comes second.
        assert_eq!(*asked.borrow(), [found[0], found[2], found[1]]);
    }
}
