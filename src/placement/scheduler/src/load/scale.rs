//! The utilization that amounts cause on one broker.

use super::FULL;
use placement_model::entity::Resources;

/// Binary digits after the point in [`Scale`].
const SCALE_BITS: u32 = 44;

/// Converts amounts to utilization without dividing.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scale(Resources);

impl Scale {
    /// A resource with capacity 0 has utilization 0.
    pub(super) fn new(capacity: Resources) -> Scale {
        let factor = |resource| (FULL << SCALE_BITS).checked_div(capacity[resource]);
        Scale(Resources::from_fn(|resource| factor(resource).unwrap_or(0)))
    }

    /// The utilization that an amount causes. Capped, so that sums of a few cannot overflow.
    #[inline]
    pub(super) fn utilization(&self, amount: Resources) -> Resources {
        Resources::from_fn(|resource| {
            let product =
                (u128::from(amount[resource]) * u128::from(self.0[resource])) >> SCALE_BITS;
            product.min(1 << 48) as u64
        })
    }
}
