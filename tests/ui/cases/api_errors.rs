//! Mistakes in `#[derive(ApiError)]`, and in the options `events` and `errors`.

use dunlin::{ApiError, Result, service};

#[derive(ApiError)]
struct NotEnum;

#[derive(ApiError)]
enum WithoutCode {
    Full,
}

#[derive(ApiError)]
enum Reserved {
    #[code(409)]
    Full,
}

#[derive(ApiError)]
enum Twice {
    #[code(1001)]
    Full,
    #[code(1001)]
    Closed,
}

#[derive(ApiError)]
enum Pair {
    #[code(1001)]
    Full(u8, u8),
}

struct Chat;

#[service(events = Line)]
impl Chat {
    #[notify(errors = Pair)]
    async fn say(&self) -> Result<()> {
        Ok(())
    }
}

fn main() {}
