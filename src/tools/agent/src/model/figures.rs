//! The load figures in the output of the status hook.

use std::collections::BTreeMap;

use placement_client::cluster::Resource;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Load figures, or why they are invalid. That fails the load report and not the status, which would take the shards
/// from a working program.
#[derive(Debug, Deserialize)]
#[serde(from = "Value", bound = "T: DeserializeOwned")]
pub struct Figures<T>(pub Result<T, String>);

impl<T: DeserializeOwned> From<Value> for Figures<T> {
    fn from(mut figures: Value) -> Figures<T> {
        for figure in figures
            .as_object_mut()
            .into_iter()
            .flat_map(|fields| fields.values_mut())
        {
            if let Some(fraction) = figure
                .as_f64()
                .filter(|number| figure.is_f64() && *number >= 0.0)
            {
                *figure = Value::from(fraction.round() as u64);
            }
        }
        Figures(T::deserialize(&figures).map_err(|error| format!("{error}, in {figures}")))
    }
}

/// Figures that the status leaves out are zero.
pub(crate) fn or_zero<T: Clone + Default>(figures: Option<&Figures<T>>) -> Result<T, String> {
    figures.map_or_else(|| Ok(T::default()), |figures| figures.0.clone())
}

/// The load of the whole program.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct BrokerLoad {
    pub(crate) cpu_percent: u32,
    pub(crate) disk_used_bytes: u64,
    pub(crate) disk_total_bytes: u64,
    pub(crate) memory_used_bytes: u64,
    pub(crate) bytes_in_per_second: u64,
    pub(crate) bytes_out_per_second: u64,
}

/// The program's capacity, or the load of one shard, with a key such as `disk_bytes` for each resource.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(try_from = "BTreeMap<String, u64>")]
pub struct Amounts(pub [u64; Resource::ALL.len()]);

impl Amounts {
    pub(crate) fn each(self) -> impl Iterator<Item = (Resource, u64)> {
        Resource::ALL.iter().copied().zip(self.0)
    }
}

impl TryFrom<BTreeMap<String, u64>> for Amounts {
    type Error = String;

    fn try_from(mut fields: BTreeMap<String, u64>) -> Result<Amounts, String> {
        let known = std::array::from_fn(|at| Resource::ALL[at].field());
        let amounts = known.map(|field| fields.remove(field).unwrap_or(0));
        match fields.keys().next() {
            Some(unknown) => Err(format!(
                "unknown field `{unknown}`, expected one of `{}`",
                known.join("`, `")
            )),
            None => Ok(Amounts(amounts)),
        }
    }
}
