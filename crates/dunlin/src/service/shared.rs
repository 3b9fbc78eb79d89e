//! Shared services, whose handlers take `&self`. Their calls run concurrently on the caller's shard.

use std::any::Any;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::BoxFuture;
use super::Code;
use super::hooks::Hooks;
use super::lifecycle::{Component, Stage};
use super::mount::{Mount, RouteOwner, RouteSpec, Service};
use super::parts::{AppParts, Needs};
use super::ticks::TickOwner;
use crate::error::{Error, Result};
use crate::serializer::SerializerKind;
use crate::timer::Timer;

/// A shared service's hook or tick.
pub type SharedHook<S> = for<'a> fn(&'a S, &'a AppParts) -> BoxFuture<'a, Result<()>>;

type AnyService = dyn Any + Send + Sync;
type Hook = Arc<dyn for<'a> Fn(&'a AnyService, &'a AppParts) -> BoxFuture<'a, Result<()>> + Send + Sync>;

/// A builder that adds a shared service to the application.
#[derive(Debug)]
pub struct SharedMount<'a, S> {
    mount: Mount<'a>,
    service: Arc<AnyService>,
    hooks: Hooks<Hook>,
    serializer: Option<SerializerKind>,
    needs: Needs,
    _service: PhantomData<Arc<S>>,
}

struct SharedComponent {
    name: Arc<str>,
    service: Arc<AnyService>,
    hooks: Hooks<Hook>,
    parts: Option<Arc<AppParts>>,
    ticking: Vec<Timer>,
}

impl<'a, S: Service> SharedMount<'a, S> {
    /// Only this function requires `Sync`, so that a non-`Sync` service causes a single compile error.
    pub(super) fn new(mount: Mount<'a>, service: S) -> Self
    where
        S: Sync,
    {
        let service = Arc::new(service);
        let hooks = Hooks::default();
        Self { mount, service, hooks, serializer: None, needs: Needs::default(), _service: PhantomData }
    }

    /// Sets the serializer for routes that you add after this call.
    pub fn serializer(&mut self, serializer: impl Into<SerializerKind>) {
        self.serializer = Some(serializer.into());
    }

    /// Adds a route.
    pub fn route(&mut self, spec: &RouteSpec) {
        let service = self.service.clone();
        let serializer = self.serializer.clone();
        self.mount.add_route(spec, RouteOwner { service, serializer, is_serial: false, is_room: false });
    }

    /// Returns the service-wide types for the API document.
    #[cfg(feature = "schema")]
    pub fn types(&mut self) -> &mut super::Types {
        self.needs.types()
    }

    /// Adds a hook that runs in the given lifecycle stage.
    pub fn hook(&mut self, stage: Stage, needs: fn(&mut Needs), hook: SharedHook<S>) {
        needs(&mut self.needs);
        self.hooks.stages.push((stage, erased(hook)));
    }

    /// Adds a tick that runs every `period`.
    pub fn every(&mut self, period: Duration, needs: fn(&mut Needs), tick: SharedHook<S>) {
        needs(&mut self.needs);
        self.hooks.add_tick(period, erased(tick));
    }

    /// Finishes registering the service.
    pub fn done(self) {
        let component = SharedComponent::boxed(self.mount.name().clone(), self.service, self.hooks);
        self.mount.add_component(component, self.needs);
    }
}

fn erased<S: 'static>(hook: SharedHook<S>) -> Hook {
    Arc::new(move |service, parts| hook(service.downcast_ref().expect("the builder has one type"), parts))
}

impl Component for SharedComponent {
    fn name(&self) -> &Arc<str> {
        &self.name
    }

    fn start(&mut self, parts: &Arc<AppParts>) -> Result<()> {
        self.parts = Some(parts.clone());
        Ok(())
    }

    fn enter(&mut self, stage: Stage) -> BoxFuture<'_, Result<()>> {
        if stage == Stage::Shutdown {
            for timer in self.ticking.drain(..) {
                timer.stop();
            }
        }
        Box::pin(async move {
            let Some(parts) = &self.parts else {
                return Err(Error::unavailable("the service is not started"));
            };
            for hook in self.hooks.of(stage) {
                hook(&*self.service, parts).await?;
            }
            Ok(())
        })
    }

    fn open(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(std::future::ready(self.begin_ticks()))
    }

    fn abandon(&mut self) {}
}

impl SharedComponent {
    #[inline(never)]
    fn boxed(name: Arc<str>, service: Arc<AnyService>, hooks: Hooks<Hook>) -> Box<dyn Component> {
        Box::new(Self { name, service, hooks, parts: None, ticking: Vec::new() })
    }

    fn begin_ticks(&mut self) -> Result<()> {
        let Some(parts) = &self.parts else { return Err(Error::unavailable("the service is not started")) };

        for (period, tick) in self.hooks.ticks.iter().cloned() {
            let name = self.name.clone();
            let service = self.service.clone();
            let app = parts.clone();
            let timer = parts.timers.every(period, move || {
                let name = name.clone();
                let service = service.clone();
                let app = app.clone();
                let tick = tick.clone();
                async move {
                    let began = Instant::now();
                    let mut ticking = tick(&*service, &app);
                    let mut running = poll_fn(|context| {
                        let _run = app.threads.begin(Code::Tick, &name);
                        ticking.as_mut().poll(context)
                    });

                    // Nothing waits for this tick, so it may take as long as it needs.
                    let owner = TickOwner { parts: &app, service: &name, key: None, is_external: false };
                    let outcome = if let Ok(outcome) = timeout(app.call_timeout, &mut running).await {
                        outcome
                    } else {
                        if owner.is_to_blame(began.elapsed()) {
                            owner.report_stuck();
                        }
                        running.await
                    };
                    owner.report(period, began.elapsed(), outcome);
                }
            })?;
            self.ticking.push(timer);
        }
        Ok(())
    }
}
