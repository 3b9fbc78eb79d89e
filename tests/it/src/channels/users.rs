//! Each place where the Rust client's calls wait, with each way in which its credentials can change.

use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{App, Error, Node, Session};
use dunlin_channels::ChannelRules;
use dunlin_client::{Client, Reconnect, RenewError, RequestError, State, SubscribeOptions};
use serde_json::{Value, json};

use crate::channels::logins::chat;
use crate::channels::support::{HOUR, Member, pause};

const GUEST: Option<&str> = None;
const ANN: Option<&str> = Some("ann");
const BOB: Option<&str> = Some("bob");

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    Request,
    Notify,
    RequestBehindFullQueue,
    NotifyBehindFullQueue,
    RetryWhileFull,
    WhenLive,
    ChannelCall,
}

const OPERATIONS: [Operation; 7] = [
    Operation::Request,
    Operation::Notify,
    Operation::RequestBehindFullQueue,
    Operation::NotifyBehindFullQueue,
    Operation::RetryWhileFull,
    Operation::WhenLive,
    Operation::ChannelCall,
];

/// The user of each purchase.
type Buyers = Arc<Mutex<Vec<Value>>>;

struct Shop {
    node: Arc<Node>,
    member: Member,
    login: Arc<Mutex<Value>>,
    buyers: Buyers,
}

impl Shop {
    async fn open(uid: Option<&str>) -> Self {
        let buyers = Buyers::default();
        let node = start_node(buyers.clone()).await;
        Self::connect(node, buyers, uid).await
    }

    async fn connect(node: Arc<Node>, buyers: Buyers, uid: Option<&str>) -> Self {
        let login = Arc::new(Mutex::new(json!({ "uid": uid, "token": 1 })));
        let source = login.clone();
        let delay = Duration::from_millis(100);
        let builder = Client::builder("tcp://gate:1")
            .reconnect(Reconnect::full_jitter(delay, delay))
            .command_queue(1)
            .user_with(move || ready(Ok(source.lock().unwrap().clone())));
        let member = Member::connect_with(&node, builder).await;
        Self { node, member, login, buyers }
    }

    fn sign_in(&self, uid: Option<&str>) {
        *self.login.lock().unwrap() = json!({ "uid": uid, "token": 2 });
    }

    fn take_buyers(&self) -> Vec<Value> {
        std::mem::take(&mut *self.buyers.lock().unwrap())
    }

    async fn buy(&self) -> Result<(), RequestError> {
        self.member.client.request("Shop.buy", &()).await
    }

    /// Starts the operation while the client is offline, and lets it reach `node` with the next login.
    async fn interrupt(
        &self,
        operation: Operation,
        node: &Arc<Node>,
        next: Option<&str>,
    ) -> Result<(), RequestError> {
        let full = self.member.client.request_raw("Shop.find", "{}").await.unwrap_err();
        self.member.cut();
        pause(0.5).await;

        let reconnecting = async {
            pause(0.5).await;
            self.sign_in(next);
            self.member.dial(node);
        };
        let (outcome, ()) = tokio::join!(Box::pin(self.perform(operation, full)), reconnecting);
        pause(5.0).await;
        outcome
    }

    /// Makes one purchase. `full` is a full node's rejection.
    async fn perform(&self, operation: Operation, full: RequestError) -> Result<(), RequestError> {
        let client = &self.member.client;
        if matches!(operation, Operation::RequestBehindFullQueue | Operation::NotifyBehindFullQueue) {
            client.notify("Shop.browse", &()).await.unwrap();
        }

        match operation {
            Operation::Request | Operation::RequestBehindFullQueue => self.buy().await,
            Operation::Notify | Operation::NotifyBehindFullQueue => {
                client.notify("Shop.buy", &()).await.unwrap();
                Ok(())
            }
            Operation::RetryWhileFull => {
                let full = full.server().unwrap();
                let attempt = || async {
                    match client.state() {
                        State::Connected { .. } => self.buy().await,
                        _ => Err(RequestError::Server(full.clone())),
                    }
                };
                client.retry_while_full(HOUR, attempt, |_, _| {}).await
            }
            Operation::WhenLive => self.member.presence().when_live(|| self.buy()).await,
            Operation::ChannelCall => {
                let pond = client.channel("chat:pond", SubscribeOptions::new());
                pond.set_info(&json!({ "is_buying": true })).await?;
                self.buy().await
            }
        }
    }
}

async fn start_node(buyers: Buyers) -> Arc<Node> {
    app(buyers).local().await.unwrap()
}

fn app(buyers: Buyers) -> App {
    chat(ChannelRules::users().presence())
        .route("Shop.browse", |_: Session| async { Ok(()) })
        .route("Shop.find", |_: Session| async {
            Err::<(), _>(Error::new(529, "full").with_details(json!({ "reason": "node_full" })))
        })
        .route("Shop.buy", move |session: Session| {
            buyers.lock().unwrap().push(json!(session.uid().as_deref()));
            async { Ok(()) }
        })
}

#[tokio::test(start_paused = true)]
async fn no_waiting_call_runs_in_another_users_session() {
    for next in [BOB, GUEST] {
        for operation in OPERATIONS {
            let shop = Shop::open(ANN).await;
            let other = start_node(shop.buyers.clone()).await;
            let outcome = shop.interrupt(operation, &other, next).await;

            let has_response = !matches!(operation, Operation::Notify | Operation::NotifyBehindFullQueue);
            let has_changed = matches!(outcome, Err(RequestError::UserChanged));
            assert_eq!(has_changed, has_response, "{operation:?} as {next:?}: {outcome:?}");
            assert!(shop.take_buyers().is_empty(), "{operation:?} as {next:?}");

            shop.buy().await.unwrap();
            assert_eq!(shop.take_buyers(), [json!(next)]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn new_session_keeps_the_calls_of_the_same_user_and_of_a_guest() {
    for (first, next) in [(ANN, ANN), (GUEST, BOB)] {
        for operation in OPERATIONS {
            let shop = Shop::open(first).await;
            let other = start_node(shop.buyers.clone()).await;
            let outcome = shop.interrupt(operation, &other, next).await;

            assert!(outcome.is_ok(), "{operation:?} of {first:?} as {next:?}: {outcome:?}");
            assert_eq!(shop.take_buyers(), [json!(next)], "{operation:?} of {first:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn resume_continues_only_the_same_users_calls() {
    for (next, expected) in [(ANN, vec![json!(ANN)]), (BOB, Vec::new())] {
        for operation in OPERATIONS {
            let buyers = Buyers::default();
            let app = app(buyers.clone());
            let shop = Shop::connect(app.local().await.unwrap(), buyers, ANN).await;
            let outcome = shop.interrupt(operation, &shop.node, next).await;

            assert_eq!(shop.member.client.resumed().is_some(), next == ANN);
            assert_eq!(shop.take_buyers(), expected, "{operation:?} as {next:?}: {outcome:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn guests_calls_belong_to_the_user_who_has_renewed_the_session() {
    let shop = Shop::open(GUEST).await;
    shop.sign_in(ANN);
    shop.member.client.renew_login().await.unwrap();

    let other = start_node(shop.buyers.clone()).await;
    let outcome = shop.interrupt(Operation::Request, &other, BOB).await;
    assert!(matches!(outcome, Err(RequestError::UserChanged)), "{outcome:?}");
    assert!(shop.take_buyers().is_empty());
}

#[tokio::test(start_paused = true)]
async fn another_users_renewal_starts_their_session() {
    let shop = Shop::open(ANN).await;
    let pond = shop.member.client.channel("chat:pond", SubscribeOptions::new());
    pond.ready().await.unwrap();

    shop.sign_in(BOB);
    let error = shop.member.client.renew_login().await.unwrap_err();
    assert!(matches!(error, RenewError::Request(RequestError::UserChanged)), "{error:?}");

    pause(5.0).await;
    shop.buy().await.unwrap();
    assert_eq!(shop.take_buyers(), [json!(BOB)]);
    assert!(pond.is_live());
}
