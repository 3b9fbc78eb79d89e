//! The threads of a member, and the reaction of its task to their results.

use dunlin_rafthost::driver::{AppliedChange, WriteJob};
use dunlin_rafthttp::raftpb::Entry;
use dunlin_registry::AppliedEntry;

use super::{Applied, Apply, Member, MemberEvent, Running};
use crate::bug::Bug;
use crate::checker::Checker;
use crate::client::{ClientEvent, Reply};
use crate::environment::{Environment, Event};
use crate::machine::{Image, Machine};
use crate::plan::Time;
use crate::writer::Written;

/// Time until a write is repeated after the disk was full.
const FULL_PAUSE: Time = 20;

impl Member {
    /// Begins the next write of the log.
    pub(super) fn begin_write(&mut self, environment: &mut Environment) {
        let id = self.place;
        let life = self.life;
        let Some(running) = &mut self.running else { return };
        let Some(must_sync) = running.writer.begin() else { return };
        let write = environment.plan.write.clone();
        let delay = if must_sync { environment.draw(&write) } else { 0 };
        environment.schedule(delay, Event::Member(id, life, MemberEvent::WriteEnds));
        if environment.has(Bug::AcknowledgedBeforeSync)
            && let Some(promise) = running.writer.promise()
        {
            running.tell_written(id, life, promise, environment);
        }
        if must_sync && environment.happens(environment.plan.crash_in_write) {
            self.is_doomed = true;
        }
    }

    pub(super) fn end_write(&mut self, environment: &mut Environment) {
        let id = self.place;
        let life = self.life;
        let Some(running) = &mut self.running else { return };
        match running.writer.end() {
            Ok(Some(Written::Persisted(_) | Written::Marked(_)))
                if environment.has(Bug::AcknowledgedBeforeSync) => {}
            Ok(Some(written)) => running.tell_written(id, life, written, environment),
            Ok(None) => {}
            Err(error) => {
                environment.fail("the log takes what it is given", format!("member {id}: {error:?}"));
            }
        }
        if running.writer.is_full() {
            environment.schedule(FULL_PAUSE, Event::Member(id, life, MemberEvent::WriteEnds));
        }
        self.begin_write(environment);
    }

    pub(super) fn hear_written(&mut self, environment: &mut Environment) {
        let Some(running) = &mut self.running else { return };
        match running.written.pop_front() {
            None => {}
            Some(Written::Full) => {
                environment.note(18, [self.id, 0, 0], || format!("the disk of {} is full", self.id));
                running.is_full = true;
            }
            Some(Written::Persisted(number)) => {
                running.is_full = false;
                running.driver.handle_persisted(number);
                let mut messages = Vec::new();
                while running.unwritten.front().is_some_and(|(waiting, ..)| *waiting <= number) {
                    let Some((_, after, snapshot)) = running.unwritten.pop_front() else { break };
                    messages.extend(after);
                    if let Some(snapshot) = snapshot {
                        running.applies.push_back(Apply::Install(snapshot));
                    }
                }

                self.send(messages, environment);
                // The worst moment: others know about this write, and nothing was written after it.
                self.is_doomed |= environment.happens(environment.plan.crash_after_write);
            }
            Some(Written::Marked(snapshot)) => {
                let index = snapshot.index;
                running.driver.handle_snapshot_taken(snapshot, environment.plan.snapshot_tail);
                running.is_imaging = false;
                self.directory.snapshots.purge(index);
            }
        }
    }

    /// Begins to apply the next entries.
    pub(super) fn begin_apply(&mut self, environment: &mut Environment) {
        let Some(running) = &mut self.running else { return };
        if running.is_applying || running.applies.is_empty() {
            return;
        }
        running.is_applying = true;
        let apply = environment.plan.apply.clone();
        let delay = environment.draw(&apply);
        environment.schedule(delay, Event::Member(self.place, self.life, MemberEvent::ApplyEnds));
    }

    pub(super) fn end_apply(&mut self, environment: &mut Environment) {
        let id = self.place;
        let life = self.life;
        let Some(running) = &mut self.running else { return };
        running.is_applying = false;
        let Some(job) = running.applies.pop_front() else { return };
        let applied = match job {
            Apply::Entries(entries) => {
                let changes = running.apply(self.id, &entries, environment);
                Applied::Entries(running.store.applied(), changes)
            }
            Apply::Image => running.image(),
            Apply::Install(snapshot) => {
                if !environment.has(Bug::SnapshotNotInstalled) {
                    match self.load(snapshot.index, environment) {
                        Ok(store) => self.install(store, environment),
                        Err(why) => {
                            environment.fail("snapshots are there", format!("member {}: {why}", self.id));
                        }
                    }
                }
                Applied::Installed(snapshot)
            }
        };

        let Some(running) = &mut self.running else { return };
        running.tell_applied(id, life, applied, environment);
        if running.store.applied().saturating_sub(running.imaged) >= environment.plan.snapshot_entries {
            let image = running.image();
            running.tell_applied(id, life, image, environment);
        }
        self.begin_apply(environment);
    }

    fn install(&mut self, store: Machine, environment: &mut Environment) {
        let Some(running) = &mut self.running else { return };
        environment.note(9, [self.id, store.applied(), store.revision()], || {
            format!("{} installs the snapshot of {}", self.id, store.applied())
        });
        if store.revision() < running.store.revision() {
            let text = format!("member {} goes back to revision {}", self.id, store.revision());
            environment.fail("revisions never go back", text);
        }
        running.imaged = store.applied();
        running.store = store;
        let found = environment.checker.see_store(self.id, &running.store);
        environment.check(found);
    }

    pub(super) fn hear_applied(&mut self, environment: &mut Environment) {
        let Some(running) = &mut self.running else { return };
        match running.applied.pop_front() {
            None => {}
            Some(Applied::Entries(index, changes)) => {
                let is_changed = !changes.is_empty();
                // The first entries create the group.
                let is_lost =
                    |change: &AppliedChange| environment.has(Bug::ChangeNotReported) && change.index > 5;
                let changes = changes.into_iter().filter(|change| !is_lost(change)).collect();
                running.driver.handle_applied(index, changes);
                running.take_forwarded_changes(self.id, environment);
                if is_changed {
                    running.follow_members();
                }
                running.check_configuration(self.id, environment);
            }
            Some(Applied::Installed(snapshot)) => {
                running.driver.handle_installed(&snapshot);
                self.directory.snapshots.purge(snapshot.index);
                running.take_forwarded_changes(self.id, environment);
                running.follow_members();
                running.check_configuration(self.id, environment);
            }
            Some(Applied::Image(image)) => self.begin_image(image, environment),
        }
    }

    /// Begins to write a snapshot, unless one is being written.
    fn begin_image(&mut self, image: Image, environment: &mut Environment) {
        let Some(running) = &mut self.running else { return };
        if std::mem::replace(&mut running.is_imaging, true) {
            return;
        }
        running.imaging = Some((image.applied, image.database));
        let time = environment.plan.image.clone();
        let delay = environment.draw(&time);
        environment.schedule(delay, Event::Member(self.place, self.life, MemberEvent::ImageEnds));
    }

    /// Records a written snapshot in the log.
    pub(super) fn end_image(&mut self, environment: &mut Environment) {
        let Some(running) = &mut self.running else { return };
        let Some((mut index, database)) = running.imaging.take() else { return };
        if environment.has(Bug::SnapshotOfOtherIndex) {
            index = running.driver.applied();
        }

        if self.directory.room.fits_own() {
            self.directory.snapshots.insert(index, database);
        } else {
            // The task receives index 0.
            index = 0;
            self.leave_remains(false, environment);
        }

        let Some(running) = &mut self.running else { return };
        if environment.has(Bug::SnapshotRemovedEarly) {
            self.directory.snapshots.keep_newest();
        }
        let snapshot = running.driver.snapshot_at(index);
        environment.note(10, [self.id, index, u64::from(snapshot.is_some())], || {
            format!("{} has written its snapshot of {index}: {snapshot:?}", self.id)
        });

        running.is_imaging = snapshot.is_some();
        if let Some(snapshot) = snapshot {
            running.writer.push(WriteJob::Mark(snapshot));
        }
    }
}

impl Running {
    fn tell_written(&mut self, id: u64, life: u64, written: Written, environment: &mut Environment) {
        self.written.push_back(written);
        let tell = environment.plan.tell.clone();
        self.hears_written_at = self.hears_written_at.max(environment.now + environment.draw(&tell));
        environment.schedule_at(self.hears_written_at, Event::Member(id, life, MemberEvent::HearsWritten));
    }

    fn tell_applied(&mut self, id: u64, life: u64, applied: Applied, environment: &mut Environment) {
        self.applied.push_back(applied);
        let tell = environment.plan.tell.clone();
        self.hears_applied_at = self.hears_applied_at.max(environment.now + environment.draw(&tell));
        environment.schedule_at(self.hears_applied_at, Event::Member(id, life, MemberEvent::HearsApplied));
    }

    fn image(&mut self) -> Applied {
        let image = self.store.image();
        self.imaged = image.applied;
        Applied::Image(image)
    }

    fn apply(&mut self, id: u64, entries: &[Entry], environment: &mut Environment) -> Vec<AppliedChange> {
        let mut changes = Vec::new();
        for entry in entries {
            let before = (self.store.applied(), self.store.revision());
            if entry.index != before.0 + 1 {
                let text = format!("member {id} applies entry {} after entry {}", entry.index, before.0);
                environment.fail("every entry once", text);
                return changes;
            }

            self.apply_entry(id, entry, &mut changes, environment);
            let index = self.store.applied();
            let revision = self.store.revision();
            environment
                .note(11, [id, index, revision], || format!("{id} applied {index}, revision {revision}"));
            if revision < before.1 {
                environment.fail("revisions never go back", format!("member {id} goes back to {revision}"));
            }
            if Checker::is_compared(index, environment.plan.compare_every) {
                let found = environment.checker.see_store(id, &self.store);
                environment.check(found);
            }
        }
        changes
    }

    fn apply_entry(
        &mut self,
        id: u64,
        entry: &Entry,
        changes: &mut Vec<AppliedChange>,
        environment: &mut Environment,
    ) {
        let applied = match self.store.apply(entry) {
            Ok(applied) => applied,
            Err(error) => {
                environment.fail("entries can be applied", format!("{error:?}"));
                return;
            }
        };

        let command = match &applied {
            AppliedEntry::Command(command, outcome) => Some((command, outcome)),
            AppliedEntry::Nothing | AppliedEntry::Change(_) => None,
        };
        let found = environment.checker.see_applied(id, environment.now, &self.store, command);
        environment.check(found);

        match applied {
            AppliedEntry::Nothing => {}
            AppliedEntry::Change(change) => changes.push(change),
            AppliedEntry::Command(command, _) if command.operation.is_none() => {
                self.claimed.insert(command.request);
            }
            AppliedEntry::Command(command, outcome) => {
                if let Some(waiter) = self.waiting.remove(&command.request) {
                    let reply = ClientEvent::Reply(command.request, Reply::Done(outcome));
                    environment.schedule(0, Event::Client(waiter.client, reply));
                }
            }
        }
    }
}
