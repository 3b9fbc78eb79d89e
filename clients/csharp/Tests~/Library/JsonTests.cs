// The parser, the writer and the conversions of JSON values.
using System;
using System.Collections.Generic;
using System.Globalization;
using System.Linq;

namespace Dunlin.Tests
{
    internal static class JsonTests
    {
        public static IEnumerable<Case> Text_survives_parsing_and_writing() => new[]
        {
            "null", "[true,false,{},[]]", "{\"b\":1,\"a\":{\"\":[]}}", "\"\\\"\\\\\\n\\u0001é😀\ufeff\"", "-9223372036854775808", "18446744073709551615", "0.1", "-0.0",
        }.Select(json => new Case(json, () => Assert.Equal(json, JsonValue.Parse(json).ToString())));

        public static IEnumerable<Case> Malformed_text_is_refused() => new[]
        {
            " ", "{", "[1,]", "{\"a\"}", "{\"a\":1,}", "{a:1}", "01", "1.", ".5", "-", "+1", "1e", "1e999", "1.8e308", "nul", "\"a", "\"\\x\"", "\"\\", "\"\\u12", "\"\n\"", "1 2",
            new string('[', 100_000),
        }.Select((json, index) => new Case($"{index}", () => Assert.Throws<FormatException>(() => JsonValue.Parse(json))));

        public static void Invalid_UTF8_is_rejected() => Assert.Throws<FormatException>(() => JsonValue.Parse(Wire.Hex("22 c3 28 22")));

        public static void Escapes_and_spaces_are_read() => Assert.Equal("😀/\b", JsonValue.Parse(" [ \"\\ud83d\\uDE00\\/\\b\" ]\r\n")[0].AsString());

        /// <summary>The expected bits come from Python's parser.</summary>
        public static IEnumerable<Case> A_decimal_reads_as_the_nearest_double() => new[]
        {
            ("0.31287093666224153", "3fd40613d2355364"),
            ("1e23", "44b52d02c7e14af6"),
            ("9007199254740993.0", "4340000000000000"),
            ("9007199254740995.0", "4340000000000002"),
            ("1.7976931348623158e308", "7fefffffffffffff"),
            ("2.2250738585072011e-308", "000fffffffffffff"),
            ("4.9e-324", "0000000000000001"),
            ("2.4703282292062328e-324", "0000000000000001"),
            ("2.4703282292062327e-324", "0000000000000000"),
            ("-1e-99999999999999999999", "8000000000000000"),
            ("0.000e400", "0000000000000000"),
            ($"9007199254740993.{new string('0', 900)}1", "4340000000000001"),
        }.Select(test => new Case(test.Item2, () =>
            Assert.Equal(test.Item2, $"{BitConverter.DoubleToInt64Bits(JsonValue.Parse(test.Item1).AsDouble()):x16}")));

        public static void Random_floats_keep_their_bits()
        {
            var (random, bytes) = (new Random(1), new byte[8]);
            for (int round = 0; round < 20_000; round++)
            {
                random.NextBytes(bytes);
                var (wide, narrow) = (BitConverter.ToDouble(bytes), BitConverter.ToSingle(bytes));
                if (double.IsFinite(wide)) Assert.Equal(wide, JsonValue.Parse(((JsonValue)wide).ToString()).AsDouble());
                if (float.IsFinite(narrow)) Assert.Equal(narrow, JsonValue.Parse(((JsonValue)narrow).ToString()).AsSingle());
            }
        }

        public static void Numbers_do_not_depend_on_the_culture()
        {
            var (before, culture) = (CultureInfo.CurrentCulture, (CultureInfo)CultureInfo.InvariantCulture.Clone());
            (culture.NumberFormat.NumberDecimalSeparator, culture.NumberFormat.NegativeSign) = (",", "~");
            CultureInfo.CurrentCulture = culture;
            string written = new JsonArray(-1.5, 0.1f, -7, JsonValue.Parse("-2.5"), double.NaN).ToString();
            CultureInfo.CurrentCulture = before;
            Assert.Equal("[-1.5,0.1,-7,-2.5,null]", written);
        }

        public static void A_missing_value_reads_as_the_default_and_another_type_throws()
        {
            var value = JsonValue.Parse("{\"n\":3000000000,\"f\":2.0,\"h\":0.5,\"t\":\"x\"}");
            Assert.Equal((0, "", false, 2), (value["no"]["such"][4].AsInt32(), value["no"].AsString(), value["no"].AsBoolean(), value["f"].AsInt32()));
            foreach (string key in new[] { "n", "h", "t" }) Assert.Throws<FormatException>(() => value[key].AsInt32());
            Assert.Equal("missing field \"no\"", Assert.Throws<FormatException>(() => value.Require("no")).Message);
        }

        public static void A_large_object_finds_and_replaces_its_keys()
        {
            var json = new JsonObject();
            for (int index = 0; index < 200; index++) json[$"k{index % 100}"] = index;
            Assert.Equal((100, 103, 199, "k99"), (json.Count, json["k3"].AsInt32(), json["k99"].AsInt32(), json.Keys[99]));
        }
    }
}
