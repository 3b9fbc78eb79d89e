//! [`Precision`]: how a part rounds its numbers. `js/synced.js` does the same for Node and for tests.

use serde::Deserialize;

/// Below this many steps, a 32-bit float is off by at most a quarter of a step.
const FLOAT32_STEPS_MAX: f64 = (1 << 22) as f64;

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Precision {
    Float32,
    #[serde(untagged)]
    Step(f64),
}

impl Precision {
    /// Rounds a number that has a fraction.
    pub(super) fn round(self, number: f64) -> f64 {
        let Self::Step(step) = self else { return number };
        let steps_per_unit = 1.0 / step;
        let steps = number * steps_per_unit;
        (steps + 0.5).floor() / steps_per_unit
    }

    /// Whether 32 bits are enough for a rounded number that has a fraction.
    pub(super) fn fits_float32(self, number: f64) -> bool {
        match self {
            Self::Float32 => true,
            Self::Step(step) => number.abs() < step * FLOAT32_STEPS_MAX,
        }
    }
}
