//! One trace from a client's message through the gate and link to the handler. Requires the `otel` feature.

use dunlin::service::TraceLayer;
use dunlin::{App, Error, Raw, TestCluster};
use opentelemetry::trace::{SpanKind, Status, TracerProvider as _};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider, SpanData};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

fn attribute<'a>(span: &'a SpanData, name: &str) -> Option<&'a opentelemetry::Value> {
    span.attributes.iter().find(|attribute| attribute.key.as_str() == name).map(|attribute| &attribute.value)
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_forwarded_is_one_trace_from_the_gate_to_the_handler() {
    let exporter = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
    opentelemetry::global::set_text_map_propagator(TraceContextPropagator::new());
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("dunlin"));
    tracing_subscriber::registry()
        .with(tracing_subscriber::EnvFilter::new("dunlin=debug,traces=debug"))
        .with(layer)
        .init();

    let mut cluster = TestCluster::new();
    let handler = |Raw(body): Raw| async move {
        tracing::debug_span!("work").in_scope(|| ());
        Ok(Raw(body))
    };
    let back = App::for_tests()
        .layer(TraceLayer)
        .route("Echo.ping", handler)
        .route("Echo.refuse", |_: Raw| async { Err::<Raw, _>(Error::new(1001, "the table is full")) })
        .route("Echo.fail", |_: Raw| async { Err::<Raw, _>(Error::overloaded("not now")) });
    cluster.start("back", back).await.unwrap();
    cluster.start("gate", App::for_tests().layer(TraceLayer)).await.unwrap();
    let client = cluster.connect("gate").await.unwrap();
    client.request_raw("Echo.ping", "hi").await.unwrap();
    provider.force_flush().unwrap();

    let spans = exporter.get_finished_spans().unwrap();
    // A gate does not know the methods of a service, and clients must not be able to invent names.
    let [on_back, on_gate] =
        ["Echo.ping", "Echo.*"].map(|name| spans.iter().find(|span| span.name == name).unwrap());
    assert_eq!([&on_back.span_kind, &on_gate.span_kind], [&SpanKind::Server; 2]);
    assert_eq!([&on_back.status, &on_gate.status], [&Status::Unset; 2]);
    let link = spans.iter().find(|span| span.name == "link").unwrap();
    let work = spans.iter().find(|span| span.name == "work").unwrap();
    for span in [on_back, link, work] {
        assert_eq!(span.span_context.trace_id(), on_gate.span_context.trace_id());
    }
    assert_eq!(link.parent_span_id, on_gate.span_context.span_id());
    assert_eq!(on_back.parent_span_id, link.span_context.span_id());
    assert_eq!(work.parent_span_id, on_back.span_context.span_id());
    assert_eq!(attribute(on_back, "route"), attribute(on_gate, "route"));

    // Only server error codes mark the trace as failed.
    for (route, is_fault) in [("Echo.refuse", false), ("Echo.fail", true)] {
        client.request_raw(route, "hi").await.unwrap_err();
        provider.force_flush().unwrap();
        let spans = exporter.get_finished_spans().unwrap();
        let span = spans.iter().find(|span| span.name == route).unwrap();
        assert_eq!(matches!(span.status, Status::Error { .. }), is_fault, "{route}: {:?}", span.status);
    }
}
