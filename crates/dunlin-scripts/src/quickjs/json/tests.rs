//! The writer produces the texts of the JavaScript that it stands in for, and gives up only where it must.

use rquickjs::function::Func;
use rquickjs::loader::{BuiltinLoader, BuiltinResolver};
use rquickjs::{CatchResultExt as _, Context, Module, Runtime};

use super::{write_payload, write_state};

const PLAIN: &str = r#"
    null, true, 0, -7, 2 ** 31, 2 ** 53, 0.1 + 0.2, -1.5, 1e-6, 9e-7, 1e20, 1e21, 5e-324, Math.sqrt(4), Date.now(),
    "", "a\"\\/\b\f\n\r\t\0\x1f\x7f é 😀", [], {}, [[1, { b: [] }]], { b: 1, 2: 2, a: 3, 1: 4, "\"é": 5 },
    { a: undefined, b: 1, toJSON: 2 }, { get a() { return [1] } }, JSON.parse('{"__proto__":1}'),
    [shared, { shared }], Array.from({ length: 2000 }, (_, at) => ({ [`k${at}`]: Math.tan(at) * 10 ** (at % 40 - 15) }))
"#;
const ONLY_IN_STATES: &str = r#"
    undefined, NaN, -Infinity, -0, [, 1], { $bytes: "" }, cycle, new Map([[shared, new Set([shared, 1])], [2, {}]]),
    [bytes, bytes.subarray(1), bytes.buffer, shared, shared]
"#;
const UNUSUAL: &str = r#"
    1n, () => {}, Symbol(), new Date(), new (class {})(), new (class extends Array {})(), Object.create(null),
    new Proxy({}, {}), "\ud83d", { "\ud83d": 1 }, { toJSON: () => 1 }, Object.defineProperty([], "toJSON", { value() {} }),
    Array(300).fill().reduce((inner) => [inner], []), Array(5).fill("a".repeat(1 << 20)).concat(1)
"#;

/// Runs assertions on the lists above.
fn run(assertions: &str) {
    let modules = [
        ("bytes.js", include_str!("../../../js/bytes.js")),
        ("payloads.js", include_str!("../../../js/payloads.js")),
        ("state.js", include_str!("../../../js/state.js")),
    ];
    let mut resolver = BuiltinResolver::default();
    let mut loader = BuiltinLoader::default();
    for (name, code) in modules {
        resolver.add_module(name);
        loader.add_module(name, code);
    }

    let code = format!(
        "import {{ encodeExact, encodeShown }} from 'payloads.js'; import {{ pack, unfold, unpack }} from 'state.js';
        const shared = {{}}, cycle = {{}}, bytes = Uint8Array.of(1, 2); cycle.self = [cycle];
        const plain = [{PLAIN}], onlyInStates = [{ONLY_IN_STATES}], unusual = [{UNUSUAL}];
        function same(actual, expected) {{ if (actual !== expected) throw new Error(`${{actual}} isn't ${{expected}}`) }}
        {assertions}"
    );
    let runtime = Runtime::new().unwrap();
    runtime.set_loader(resolver, loader);
    Context::full(&runtime).unwrap().with(|ctx| {
        ctx.globals().set("writePayload", Func::new(write_payload)).unwrap();
        ctx.globals().set("writeState", Func::new(write_state)).unwrap();
        let evaluated =
            Module::evaluate(ctx.clone(), "main", code).and_then(|promise| promise.finish::<()>());
        evaluated.catch(&ctx).unwrap();
    });
}

#[test]
fn a_state_has_the_stored_form_and_loads_again() {
    run("const values = [...plain, ...onlyInStates];
        for (const value of [...values, values]) {
            same(writeState(value, unfold), pack(value));
            same(pack(unpack(pack(value))), pack(value));
        }");
}

#[test]
fn a_payload_has_the_text_of_both_forms() {
    run("for (const value of plain) {
            same(writePayload(value), encodeShown(value));
            same(writePayload(value), encodeExact(value));
        }");
}

#[test]
fn any_other_value_is_left_to_javascript() {
    run("for (const value of [...unusual, { $: 1 }]) same(writeState([value], unfold), undefined);
        for (const value of [...unusual, ...onlyInStates]) same(writePayload([value]), undefined);");
}
