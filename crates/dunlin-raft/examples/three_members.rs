//! Three members in one process elect a leader, replicate a proposal and survive the loss of the leader.
//!
//! They poll the core directly, and never restart, read or compact. `Ready` lists the duties that those add.

use bytes::Bytes;
use dunlin_raft::{Config, Raft, Recovered, Role, change_in};
use dunlin_raftpb::Message;

struct Member {
    raft: Raft,
    state: Vec<Bytes>,
    is_up: bool,
}

impl Member {
    /// Performs all of Raft's pending work, and adds the messages to send to `outbox`.
    fn advance(&mut self, outbox: &mut Vec<Message>) -> Result<(), Box<dyn std::error::Error>> {
        while let Some(ready) = self.raft.poll() {
            outbox.extend(ready.messages);
            if let Some(write) = ready.write {
                // A real member would persist `write` before continuing.
                outbox.extend(write.messages);
            }
            self.raft.handle_written(ready.number);

            for entry in ready.committed {
                match change_in(&entry)? {
                    Some(change) => drop(self.raft.apply_change(&change)?),
                    None => self.state.push(entry.data),
                }
                self.raft.handle_applied(entry.index);
            }
        }
        Ok(())
    }
}

/// Advances one tick, then delivers messages until none are left.
fn run_tick(members: &mut [Member]) -> Result<(), Box<dyn std::error::Error>> {
    for member in members.iter_mut().filter(|member| member.is_up) {
        member.raft.handle_tick();
    }

    loop {
        let mut messages = Vec::new();
        for member in members.iter_mut().filter(|member| member.is_up) {
            member.advance(&mut messages)?;
        }
        if messages.is_empty() {
            return Ok(());
        }

        for message in messages {
            let receiver = members.iter_mut().find(|member| member.raft.status().id == message.to);
            if let Some(member) = receiver.filter(|member| member.is_up) {
                member.raft.handle_message(message)?;
            }
        }
    }
}

#[expect(clippy::print_stdout, reason = "the output is what the example shows")]
fn main() -> Result<(), Box<dyn std::error::Error>> {
    let group = || Recovered::bootstrap((1..=3).map(|id| (id, Bytes::new())));
    let start =
        |id| Ok(Member { raft: Raft::new(Config::new(id, id), group())?, state: vec![], is_up: true });
    let mut members = (1..=3).map(start).collect::<Result<Vec<_>, dunlin_raft::StartError>>()?;

    for command in ["first", "second"] {
        let leads = |member: &Member| member.is_up && member.raft.status().role == Role::Leader;
        while !members.iter().any(leads) {
            run_tick(&mut members)?;
        }

        let Some(leader) = members.iter_mut().find(|member| leads(member)) else { break };
        leader.raft.propose(Bytes::from_static(command.as_bytes()))?;
        run_tick(&mut members)?;

        if let Some(leader) = members.iter_mut().find(|member| leads(member)) {
            println!("member {} led, and applied {:?}", leader.raft.status().id, leader.state);
            leader.is_up = false;
        }
    }
    Ok(())
}
