//! The diary of the kiosk's user: a channel that its login permits. It is read in pages, gets a passing
//! event, and is erased.

use std::time::Duration;

use dunlin_client::{Client, SubscribeOptions, SubscriptionEvent};
use tokio::time::timeout;

use crate::application::desk::PAGES;
use crate::observation::{AtKiosk, Observation};
use crate::trace;

/// Time after which a step is given up. Faults can last longer.
const STEP_TIME: Duration = Duration::from_secs(5);

/// Reports what it sees until a step fails, which any may do during faults.
pub(crate) async fn run(client: &Client, uid: &str) -> Option<()> {
    let report = |seen| trace::observe(Observation::Kiosk(seen));
    let since = client.request("Desk.write", &uid).await.ok()?;
    let mut diary = client.channel(&format!("diary:{uid}"), SubscribeOptions::new().since(since));
    let mut numbers = Vec::new();
    while numbers.len() < PAGES {
        match timeout(STEP_TIME, diary.next_event()).await.ok()?.ok()? {
            SubscriptionEvent::Item(item) => numbers.push(item.position.number),
            _ => {
                report(AtKiosk::DiaryReset);
                return None;
            }
        }
    }
    report(AtKiosk::DiaryRead { is_in_order: numbers.into_iter().eq((1..).take(PAGES)) });

    timeout(STEP_TIME, diary.ready()).await.ok()?.ok()?;

    // The application sends a passing event, and then erases the items.
    let left: usize = client.request("Desk.burn", &uid).await.ok()?;
    report(AtKiosk::DiaryErased { left });
    let mut erased = 0;
    let mut is_passed = false;
    while erased < PAGES {
        match timeout(STEP_TIME, diary.next_event()).await.ok()?.ok()? {
            SubscriptionEvent::Passing(_) => is_passed = true,
            SubscriptionEvent::Erased(erasure) => erased += erasure.positions.len(),
            _ => {
                report(AtKiosk::DiaryReset);
                return None;
            }
        }
    }

    // A client that was away has missed the event, but none gets it after the notice.
    let is_late = !is_passed
        && matches!(
            timeout(Duration::from_millis(200), diary.next_event()).await,
            Ok(Ok(SubscriptionEvent::Passing(_)))
        );
    report(AtKiosk::DiaryRead { is_in_order: !is_late });
    Some(())
}
