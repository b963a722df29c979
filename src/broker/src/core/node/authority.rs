//! How a broker's leaders know that they may serve. That follows from the lease and the application's options alone.

use super::lease::{Lease, LeaseOptions, Leases};
use mutants::mutant;

/// How a leader knows that it still leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Authority {
    /// The lease holds, and suffices.
    Lease,
    /// The lease holds, and the ISR confirms each answer about the end of a log.
    LeaseAndIsr,
    /// The center is away. All replicas confirm every answer, and store each record before it is committed.
    AllReplicas,
    /// Leaders take no request. They finish the appends that they have taken by the rules of the lost authority.
    None(Lost),
}

/// The strictest [`Authority`] that the options allow a broker which now has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lost {
    Lease,
    LeaseAndIsr,
    AllReplicas,
}

impl Authority {
    fn derive(lease: Lease, options: LeaseOptions) -> Authority {
        match lease {
            Lease::Held if options.always_confirms => Authority::LeaseAndIsr,
            Lease::Held => Authority::Lease,
            Lease::Outage if options.serves_without_center => Authority::AllReplicas,
            _ if options.serves_without_center => Authority::None(Lost::AllReplicas),
            _ if options.always_confirms => Authority::None(Lost::LeaseAndIsr),
            _ => Authority::None(Lost::Lease),
        }
    }

    /// Whether the authority rests on a lease that holds.
    pub(crate) fn is_leased(self) -> bool {
        matches!(self, Authority::Lease | Authority::LeaseAndIsr)
    }

    /// Whether commits wait for all replicas, and not only for the ISR.
    pub(crate) fn needs_all_replicas(self) -> bool {
        matches!(
            self,
            Authority::AllReplicas | Authority::None(Lost::AllReplicas)
        )
    }

    /// Whether an answer about the end of a log needs a round. Without an authority, that round fails.
    pub(crate) fn needs_rounds(self) -> bool {
        match self {
            Authority::Lease | Authority::None(Lost::Lease) => false,
            Authority::LeaseAndIsr | Authority::None(Lost::LeaseAndIsr) => !mutant!(AnswersByLease),
            Authority::AllReplicas | Authority::None(Lost::AllReplicas) => true,
        }
    }
}

impl Leases {
    /// The authority under the lease that the driver has last reported.
    pub(crate) fn authority(&self) -> Authority {
        Authority::derive(self.own, self.options)
    }

    /// The authority for a request with which the driver passes whether the lease holds, as the public calls do.
    pub(crate) fn authority_given(&self, has_lease: bool) -> Authority {
        let lease = match self.own {
            _ if has_lease => Lease::Held,
            Lease::Held => Lease::Expired,
            reported => reported,
        };
        Authority::derive(lease, self.options)
    }
}

#[cfg(test)]
mod tests {
    use super::Authority::{AllReplicas, LeaseAndIsr, None};
    use super::Lease::{Expired, Held, Outage, Unreported, Withdrawn};
    use super::*;

    /// Reads the options from words that name how they differ from the default.
    fn leases(own: Lease, words: &str) -> Leases {
        let mut leases = Leases::default();
        leases.own = own;
        for word in words.split_whitespace() {
            match word {
                "outages" => leases.options.serves_without_center = true,
                "confirms" => leases.options.always_confirms = true,
                _ => panic!("unknown word {word}"),
            }
        }
        leases
    }

    #[test]
    fn each_lease_and_choice_of_options_gets_its_authority() {
        const LAPSED: &[Lease] = &[Unreported, Expired, Withdrawn];
        for (states, words, expected) in [
            (&[Held][..], "", Authority::Lease),
            (&[Held], "outages", Authority::Lease),
            (&[Held], "confirms", LeaseAndIsr),
            (&[Held], "outages confirms", LeaseAndIsr),
            // Only a broker that has opted in serves in an outage.
            (&[Outage], "outages", AllReplicas),
            (&[Outage], "outages confirms", AllReplicas),
            (&[Outage], "", None(Lost::Lease)),
            (&[Outage], "confirms", None(Lost::LeaseAndIsr)),
            (LAPSED, "", None(Lost::Lease)),
            (LAPSED, "confirms", None(Lost::LeaseAndIsr)),
            (LAPSED, "outages", None(Lost::AllReplicas)),
            (LAPSED, "outages confirms", None(Lost::AllReplicas)),
        ] {
            for &lease in states {
                assert_eq!(
                    leases(lease, words).authority(),
                    expected,
                    "{lease:?}, {words:?}"
                );
            }
        }
    }

    #[test]
    fn lease_that_comes_with_a_request_overrides_the_reported_one() {
        for (reported, words, has_lease, expected) in [
            (Unreported, "", true, Authority::Lease),
            (Unreported, "", false, None(Lost::Lease)),
            (Expired, "confirms", true, LeaseAndIsr),
            (Held, "outages", false, None(Lost::AllReplicas)),
            (Outage, "outages", false, AllReplicas),
        ] {
            let authority = leases(reported, words).authority_given(has_lease);
            assert_eq!(authority, expected, "{reported:?}, {words:?}, {has_lease}");
        }
    }

    #[test]
    fn each_authority_has_its_rules() {
        for (authority, is_leased, needs_rounds, needs_all_replicas) in [
            (Authority::Lease, true, false, false),
            (LeaseAndIsr, true, true, false),
            (AllReplicas, false, true, true),
            (None(Lost::Lease), false, false, false),
            (None(Lost::LeaseAndIsr), false, true, false),
            (None(Lost::AllReplicas), false, true, true),
        ] {
            assert_eq!(authority.is_leased(), is_leased, "{authority:?}");
            assert_eq!(authority.needs_rounds(), needs_rounds, "{authority:?}");
            assert_eq!(
                authority.needs_all_replicas(),
                needs_all_replicas,
                "{authority:?}"
            );
        }
    }
}
