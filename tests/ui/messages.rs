//! The compiler's messages for wrong uses of the macros `service` and `Event`. `ui/` has one file for each
//! kind of mistake.

#[test]
#[ignore = "needs cargo: runs alone"]
fn errors_point_at_the_mistake_and_say_how_to_fix_it() {
    trybuild::TestCases::new().compile_fail("cases/*.rs");
}
