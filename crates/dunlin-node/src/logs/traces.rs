//! Sends traces to an OpenTelemetry collector. The standard variables complete the settings:
//! `OTEL_SERVICE_NAME`, `OTEL_RESOURCE_ATTRIBUTES`, `OTEL_TRACES_SAMPLER`, `OTEL_EXPORTER_OTLP_HEADERS`,
//! `OTEL_EXPORTER_OTLP_CERTIFICATE`.

use std::path::{Path, PathBuf};

use dunlin_files::Roots;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry::{Key, KeyValue};
use opentelemetry_otlp::tonic_types::transport::ClientTlsConfig;
use opentelemetry_otlp::{SpanExporter, WithExportConfig as _, WithTonicConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tracing::Subscriber;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::registry::LookupSpan;

use super::LogError;

/// Default of `service.name`.
const SERVICE: &str = "dunlin";

/// The service name attribute, and the prefix of the SDK's fallback value for it.
const SERVICE_NAME: (&str, &str) = ("service.name", "unknown_service");

/// The variable that holds the path to the collector's CA certificate.
const AUTHORITY: &str = "OTEL_EXPORTER_OTLP_CERTIFICATE";

/// The attribute that distinguishes the nodes of a service.
const INSTANCE: &str = "service.instance.id";

/// The trace exporter.
#[derive(Debug, Clone)]
pub(super) struct Traces(SdkTracerProvider);

/// Creates a span exporter for a collector.
pub(super) fn exporter(collector: &str) -> Result<SpanExporter, LogError> {
    let failed = |source| LogError::Traces { collector: collector.to_owned(), source };
    let mut exporter = SpanExporter::builder().with_tonic().with_endpoint(collector);
    if collector.starts_with("https://") {
        // OpenTelemetry treats an empty variable as unset.
        let authority = std::env::var_os(AUTHORITY).filter(|path| !path.is_empty()).map(PathBuf::from);
        exporter = exporter.with_tls_config(tls(authority.as_deref())?);
    }
    exporter.build().map_err(failed)
}

impl Traces {
    /// Starts exporting `node`'s traces to a collector. Requires a runtime.
    ///
    /// # Errors
    ///
    /// [`LogError::Traces`].
    pub(super) fn new(collector: &str, node: &str) -> Result<Self, LogError> {
        let exporter = exporter(collector)?;
        opentelemetry::global::set_text_map_propagator(TraceContextPropagator::new());
        let resource = resource(&Resource::builder().build(), node);
        Ok(Self(SdkTracerProvider::builder().with_resource(resource).with_batch_exporter(exporter).build()))
    }

    /// The layer that receives the spans of calls and of the program, independent of the log level.
    pub(super) fn layer<S>(&self) -> impl Layer<S> + use<S>
    where
        S: Subscriber + for<'a> LookupSpan<'a>,
    {
        // Spans of the exporter's own libraries would cause further traces.
        let exporter_crates = ["h2", "hyper", "hyper_util", "tonic", "tower"];
        let targets = Targets::new().with_default(LevelFilter::DEBUG);
        let targets = exporter_crates
            .iter()
            .fold(targets, |targets, target| targets.with_target(*target, LevelFilter::OFF));
        tracing_opentelemetry::layer().with_tracer(self.0.tracer(SERVICE)).with_filter(targets)
    }

    /// Sends the remaining traces.
    pub(super) fn flush_traces(&self) {
        if let Err(error) = self.0.shutdown() {
            tracing::warn!(%error, "cannot flush the remaining traces");
        }
    }
}

/// tonic builds its own configuration, so it receives only the roots.
fn tls(authority: Option<&Path>) -> Result<ClientTlsConfig, LogError> {
    let roots = authority.map(Roots::only).transpose()?.unwrap_or_default();
    Ok(ClientTlsConfig::new().trust_anchors(roots.store().roots.clone()))
}

/// This process's resource attributes. OpenTelemetry's environment variables take precedence.
fn resource(found: &Resource, node: &str) -> Resource {
    let (service_name, unknown) = SERVICE_NAME;
    let is_given = |key: &'static str| {
        let value = found.get(&Key::from_static_str(key));
        value.is_some_and(|value| key != service_name || !value.as_str().starts_with(unknown))
    };
    let defaults = [(service_name, SERVICE), (INSTANCE, node)].into_iter().filter(|(key, _)| !is_given(key));
    let defaults: Vec<KeyValue> = defaults.map(|(key, value)| KeyValue::new(key, value.to_owned())).collect();
    let found = found.iter().map(|(key, value)| KeyValue::new(key.clone(), value.clone()));
    // The last of several values takes precedence.
    Resource::builder_empty().with_attributes(found.chain(defaults)).build()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_service_name_of_the_variables_takes_precedence_over_the_default() {
        let named = |name: &str| {
            let found = Resource::builder_empty().with_service_name(name.to_owned()).build();
            let resource = resource(&found, "gate-1");
            let value = |key| resource.get(&Key::from_static_str(key)).unwrap().to_string();
            (value(SERVICE_NAME.0), value(INSTANCE))
        };
        assert_eq!(named("pond"), ("pond".to_owned(), "gate-1".to_owned()));
        assert_eq!(named("unknown_service"), ("dunlin".to_owned(), "gate-1".to_owned()));
    }

    #[tokio::test]
    async fn a_collector_may_ask_for_tls() {
        Traces::new("https://collector.example:4317", "gate-1").unwrap();
        let error = tls(Some(Path::new("nowhere.pem"))).unwrap_err();
        assert!(dunlin_files::chain(&error).contains("nowhere.pem"), "{error}");
    }

    #[test]
    fn the_authority_of_the_collector_may_be_in_a_file_with_a_byte_order_mark_and_is_rejected_if_it_is_a_key()
    {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ca.pem");
        let key = rcgen::KeyPair::generate().unwrap();
        let authority = rcgen::CertificateParams::default().self_signed(&key).unwrap().pem();
        std::fs::write(&path, format!("\u{feff}{}", authority.replace('\n', "\r\n"))).unwrap();
        tls(Some(&path)).unwrap();
        std::fs::write(&path, key.serialize_pem()).unwrap();
        let error = dunlin_files::chain(&tls(Some(&path)).unwrap_err());
        assert!(error.ends_with("expected a certificate in PEM, found a private key"), "{error}");
    }
}
