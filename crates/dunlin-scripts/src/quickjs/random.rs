//! `Math.random` from the system's secure generator. Two results of QuickJS's own reveal all later ones, and
//! games draw both public positions and secret cards from it.

use parking_lot::Mutex;
use ring::rand::{SecureRandom as _, SystemRandom};
use rquickjs::{Ctx, Exception, Function, Object};

/// The numbers that one system call fetches.
const BATCH_LEN: usize = 64;

pub(super) fn replace_math_random<'js>(ctx: &Ctx<'js>) -> rquickjs::Result<()> {
    let unused = Mutex::new(Vec::<[u8; 8]>::new());
    let random = move |ctx: Ctx<'js>| {
        let mut unused = unused.lock();
        if unused.is_empty() {
            let mut batch = [[0; 8]; BATCH_LEN];
            if SystemRandom::new().fill(batch.as_flattened_mut()).is_err() {
                return Err(Exception::throw_message(&ctx, "cannot read the system's random numbers"));
            }
            unused.extend(batch);
        }

        Ok(fraction(u64::from_le_bytes(unused.pop().expect("the batch was refilled"))))
    };

    let math: Object<'js> = ctx.globals().get("Math")?;
    math.set("random", Function::new(ctx.clone(), random)?.with_name("random")?)
}

/// Keeps only the bits that a float holds exactly, so that the result is uniform and never rounds up to 1.
fn fraction(bits: u64) -> f64 {
    (bits >> (u64::BITS - f64::MANTISSA_DIGITS)) as f64 / (1_u64 << f64::MANTISSA_DIGITS) as f64
}
