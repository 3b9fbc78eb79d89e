//! Work before and after a room's turn, and options at run time.

use std::time::Duration;

use dunlin::{App, CallError, Deferred, Error, Msg, Result, Room, service};
use tokio::time::{Instant, sleep};

#[derive(Default)]
struct Desk {
    tickets: Vec<usize>,
}

#[service(room, ephemeral, idle = "1h")]
impl Desk {
    /// Takes a second for each letter of the name.
    async fn check(Msg((_, name)): Msg<(String, String)>) -> Result<usize> {
        sleep(Duration::from_secs(name.len() as u64)).await;
        if name == "eve" { Err(Error::forbidden("no")) } else { Ok(name.len()) }
    }

    #[request(enter = 0, admit = Self::check)]
    async fn enter(
        &mut self,
        room: Room,
        Msg(_ask): Msg<(String, String)>,
        ticket: usize,
    ) -> Result<(String, Vec<usize>)> {
        self.tickets.push(ticket);
        Ok((room.service().to_string(), self.tickets.clone()))
    }

    #[request(deferred)]
    async fn count(&mut self, Msg(seconds): Msg<u64>) -> Result<Deferred<usize>> {
        let count = self.tickets.len();
        Ok(Deferred::new(async move {
            sleep(Duration::from_secs(seconds)).await;
            if seconds == 1 { Err(Error::conflict("late")) } else { Ok(count) }
        }))
    }
}

fn code<T>(result: Result<T, CallError>) -> Option<u32> {
    match result.err()? {
        CallError::Server { code, .. } => Some(code),
        _ => None,
    }
}

#[tokio::test(start_paused = true)]
async fn admitting_and_deferred_responses_delay_no_other_call() {
    let app = App::for_tests().rooms::<Desk>();
    let [ann, bob, eve] =
        [app.connect().await.unwrap(), app.connect().await.unwrap(), app.connect().await.unwrap()];
    let began = Instant::now();
    let enter = async |client: &dunlin::LocalClient, name| {
        client.request::<(String, Vec<usize>)>("Desk.enter", ("a", name)).await
    };
    let (slow, quick, rejected) = tokio::join!(enter(&ann, "anna"), enter(&bob, "bo"), enter(&eve, "eve"));
    assert_eq!((slow.unwrap().1, quick.unwrap().1, code(rejected)), (vec![2, 4], vec![2], Some(403)));
    let (first, second) =
        tokio::join!(ann.request::<usize>("Desk.count", 3), bob.request::<usize>("Desk.count", 3));
    assert_eq!((first.unwrap(), second.unwrap(), began.elapsed().as_secs()), (2, 2, 7));
    assert_eq!(
        (
            code(ann.request::<usize>("Desk.count", 1).await),
            code(eve.request::<usize>("Desk.count", 0).await)
        ),
        (Some(409), Some(409))
    );
}

#[tokio::test(start_paused = true)]
async fn options_at_run_time_replace_those_of_the_type() {
    let app = App::for_tests()
        .rooms::<Desk>()
        .rooms_as("Kiosk", Desk::default, |rooms| rooms.idle(Duration::from_secs(1)));
    for (service, tickets) in [("Desk", 2), ("Kiosk", 1)] {
        let mut response = (String::new(), Vec::<usize>::new());
        for _ in 0..2 {
            let client = app.connect().await.unwrap();
            response = client.request(&format!("{service}.enter"), ("a", "")).await.unwrap();
            client.close().await;
            sleep(Duration::from_secs(2)).await;
        }
        assert_eq!((&*response.0, response.1.len()), (service, tickets));
    }
}
