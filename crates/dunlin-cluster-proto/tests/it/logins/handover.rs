//! Sessions that move to the owner's gate while the owner still waits for another gate's report.

use std::collections::BTreeSet;
use std::sync::Arc;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::directory::{Placement, View};
use dunlin_cluster_proto::logins::{
    Directory, Located, Login, LoginKey, LoginOptions, LoginToken, Message, Place, Report, ReportEntry,
};
use dunlin_ids::{NodeId, SessionId};

const OPTIONS: LoginOptions = LoginOptions { waits_for_displaced: true, is_strict: false };

#[test]
fn a_user_is_found_at_the_new_gate_whether_the_old_one_reports_before_or_after_the_move() {
    let [new, old, silent] = [1, 2, 3].map(NodeId);
    let (session, token) = (SessionId::of(7), LoginToken::new(1, 1));
    let login = Login { key: LoginKey::new("ada", ""), session, client: 1, connection: 1 };
    for is_report_late in [false, true] {
        let now = Time::from_secs(60);
        let mut owner = Directory::new(new);
        owner.handle_gates(now, &BTreeSet::from([new, old, silent]));
        owner.handle_gate_link(now, old, true);
        owner.handle_gate_link(now, silent, true);
        owner.handle_view(now, &Arc::new(Placement::new(View { number: 2, nodes: vec![new] })));
        let report = |owner: &mut Directory| {
            let entry = ReportEntry { login: login.clone(), age: Time::from_secs(30), token: Some(token) };
            let report = Report { view: 2, entries: vec![entry], partitions: Vec::new(), is_last: true };
            owner.handle_message(now, old, Message::Report(report));
        };

        if !is_report_late {
            report(&mut owner);
        }
        owner.take_over(now, login.clone(), OPTIONS, token);
        while owner.poll_output().is_some() {}
        if is_report_late {
            report(&mut owner);
        }

        assert_eq!(owner.locate(&"ada".into()), Located::Here(vec![Place { gate: new, session }]));
    }
}
