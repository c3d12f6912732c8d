//! When the end of a certificate is near.
//!
//! A fixed month would warn about a certificate of one day from its first second on. So each notice
//! period is also limited to a part of the lifetime. The alert rules use the same numbers.

use std::time::Duration;

use kelp_command::words::counted;
use kelp_seams::WallMillis;

use super::{BACKDATING, CertificateSummary, names};

const DAY: Duration = Duration::from_hours(24);

/// The notice for a node's certificate or a CA: a month allows for holidays.
const NOTICE_MAX: Duration = DAY.saturating_mul(30);

/// The notice for a client's certificate: less than ACME and cert-manager leave at a renewal.
const CLIENT_NOTICE_MAX: Duration = DAY.saturating_mul(14);

/// Tools renew when a third of the lifetime is left. At a quarter, they have failed.
const NOTICE_DIVISOR: u32 = 4;

/// An operator must act now: a weekend, or a tenth of the lifetime.
const URGENT_MAX: Duration = DAY.saturating_mul(2);
const URGENT_DIVISOR: u32 = 10;

/// The end of a certificate, and for how long it was issued. The earlier end is the smaller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry {
    pub not_after: WallMillis,
    pub lifetime: Duration,
}

impl Expiry {
    pub fn of(certificate: &CertificateSummary) -> Self {
        let (not_before, not_after) = (certificate.not_before, certificate.not_after);
        let valid = Duration::from_millis(not_after.get().saturating_sub(not_before.get()));
        // The week by which a CA of Kelp backdates has passed when the certificate is issued.
        let issuer = certificate.issuer.strip_prefix("CN=");
        let is_backdated = issuer.and_then(names::parse_authority_subject).is_some();
        let lifetime = valid.checked_sub(BACKDATING).filter(|_| is_backdated);
        Self {
            not_after,
            lifetime: lifetime.unwrap_or(valid),
        }
    }

    /// Zero after the end.
    pub fn left(self, now: WallMillis) -> Duration {
        Duration::from_millis(self.not_after.get().saturating_sub(now.get()))
    }

    pub fn is_near(self, now: WallMillis) -> bool {
        self.left(now) < notice(self.lifetime)
    }

    pub fn is_near_for_client(self, now: WallMillis) -> bool {
        self.left(now) < notice(self.lifetime).min(CLIENT_NOTICE_MAX)
    }

    pub fn is_urgent(self, now: WallMillis) -> bool {
        self.left(now) <= URGENT_MAX.min(self.lifetime / URGENT_DIVISOR)
    }
}

/// How long before its end a certificate of this lifetime is warned of.
pub fn notice(lifetime: Duration) -> Duration {
    NOTICE_MAX.min(lifetime / NOTICE_DIVISOR)
}

/// A time in its largest unit of which there are at least two, such as "5 hours".
pub fn in_words(time: Duration) -> String {
    let units = [(86_400, "day"), (3_600, "hour"), (60, "minute")];
    let unit = units.into_iter().find(|unit| time.as_secs() >= 2 * unit.0);
    let (seconds, name) = unit.unwrap_or((1, "second"));
    counted(time.as_secs() / seconds, name)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use kelp_seams::{ManualClock, SeededRng};
    use kelp_state::ClusterId;

    use super::super::{Authority, summarize};
    use super::*;

    const HOUR_MS: u64 = 3_600_000;
    const ISSUED_MS: u64 = 1_800_000_000_000;

    fn issued_for(lifetime: Duration) -> CertificateSummary {
        let (clock, rng) = (ManualClock::new(), SeededRng::new(1));
        clock.set_wall(WallMillis::new(ISSUED_MS));
        let authority = Authority::generate(ClusterId::new([1; 16]), &clock, &rng).unwrap();
        let bundle = authority.issue_client("app", lifetime, &clock, &rng);
        summarize(bundle.unwrap().certificate_pem.as_bytes(), Path::new("")).unwrap()
    }

    #[test]
    fn warnings_begin_at_a_part_of_the_lifetime_or_a_fixed_time_if_that_is_later() {
        // The hours that are left when each kind of warning is first due.
        for (days, expected) in [(1, [5, 5, 2]), (90, [539, 335, 48]), (730, [719, 335, 48])] {
            let expiry = Expiry::of(&issued_for(DAY * days));
            assert_eq!(expiry.lifetime, DAY * days);
            let checks = [
                Expiry::is_near,
                Expiry::is_near_for_client,
                Expiry::is_urgent,
            ];
            let first = checks.map(|is_due| {
                let at = |hours: u64| WallMillis::new(expiry.not_after.get() - hours * HOUR_MS);
                let mut hours = (0..=u64::from(days) * 24).rev();
                hours.find(|hours| is_due(expiry, at(*hours))).unwrap()
            });
            assert_eq!(first, expected, "{days} days");
        }
    }

    #[test]
    fn only_one_second_is_singular() {
        let words = [0, 1, 60, 120].map(|seconds| in_words(Duration::from_secs(seconds)));
        assert_eq!(words, ["0 seconds", "1 second", "60 seconds", "2 minutes"]);
    }

    #[test]
    fn the_certificate_of_another_ca_is_not_taken_for_backdated() {
        let certificate = CertificateSummary {
            issuer: "CN=vault".to_owned(),
            ..issued_for(DAY)
        };
        assert_eq!(Expiry::of(&certificate).lifetime, DAY * 8);
    }
}
