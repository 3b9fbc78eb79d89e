//! [`Push`]: an event whose name a script has chosen, and whose JSON it has written.

use std::borrow::Cow;

use dunlin::Event;
use dunlin::serializer::{SerializeError, SerializerKind};

pub(crate) struct Push {
    route: String,
    json: String,
}

impl Push {
    pub(crate) fn new(route: String, json: String) -> Result<Self, &'static str> {
        check_event(&route)?;
        Ok(Self { route, json })
    }
}

/// Rejects the names of dunlin's own events, which a client would act on.
pub(crate) fn check_event(name: &str) -> Result<(), &'static str> {
    if name.is_empty() || name.starts_with('$') {
        return Err("an event's name can't be empty or start with `$`");
    }
    Ok(())
}

impl Event for Push {
    const ROUTE: &'static str = "";

    fn push_route(&self) -> Cow<'static, str> {
        self.route.clone().into()
    }

    fn encode(&self, _: &SerializerKind, out: &mut Vec<u8>) -> Result<(), SerializeError> {
        out.extend_from_slice(self.json.as_bytes());
        Ok(())
    }
}
