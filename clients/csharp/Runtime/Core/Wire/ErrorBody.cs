// Reads the body of an error response: JSON, or the protobuf message
// `Error { string code = 1; string msg = 2; map<string, string> metadata = 3; }`.
using System;
using System.Globalization;

namespace Dunlin
{
    internal static class ErrorBody
    {
        // Each field's first byte: its number, and the wire type for a length-delimited value.
        private const byte FirstTag = 0x0a;
        private const byte SecondTag = 0x12;
        private const byte ThirdTag = 0x1a;

        /// <summary>Returns the error's fields as JSON, or throws a <see cref="FormatException"/>.</summary>
        public static JsonValue Parse(ReadOnlySpan<byte> body)
        {
            // JSON comes first, because it can begin with a line break, which is also a protobuf tag.
            bool mayBeProtobuf = body.Length > 0 && body[0] == FirstTag;
            try
            {
                return JsonValue.Parse(body);
            }
            catch (FormatException) when (mayBeProtobuf)
            {
                return ParseProtobuf(body);
            }
        }

        private static JsonObject ParseProtobuf(ReadOnlySpan<byte> body)
        {
            var reader = new ByteReader(body);
            string code = ReadText(ref reader, FirstTag);
            var error = new JsonObject { ["code"] = code, ["message"] = ReadText(ref reader, SecondTag) };
            if (long.TryParse(code, NumberStyles.None, CultureInfo.InvariantCulture, out long number)) error["code"] = number;

            var details = new JsonObject();
            while (!reader.Rest.IsEmpty)
            {
                if (reader.ReadByte() != ThirdTag) throw new FormatException("it has an unknown protobuf field");
                var entry = new ByteReader(reader.ReadCounted());
                string name = ReadText(ref entry, FirstTag);
                details[name] = ReadText(ref entry, SecondTag);
            }

            if (details.Count > 0) error["details"] = details;
            return error;
        }

        /// <summary>Reads the next field if it has this tag. Protobuf omits an empty string.</summary>
        private static string ReadText(ref ByteReader reader, byte tag)
        {
            if (reader.Rest.IsEmpty || reader.Rest[0] != tag) return "";

            _ = reader.ReadByte();
            return Utf8.Decode(reader.ReadCounted());
        }
    }
}
