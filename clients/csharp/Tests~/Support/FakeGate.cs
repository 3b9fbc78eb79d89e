// A gate over a fake socket and a fake clock, for the tests that scripts cannot express.
using System;
using System.Collections.Generic;
using System.Linq;

namespace Dunlin.Tests
{
    internal sealed class FakeGate
    {
        public const string Url = "ws://gate.test/";

        private const string Admission = "{\"code\":200,\"sys\":{\"heartbeat\":3,\"caps\":[\"resume/1\"],\"resume\":{\"token\":\"T\",\"ack_ms\":200}}}";

        private DunlinClient? _client;
        private long _roomTime;

        public FakeGate() => Options = new ClientOptions { Clock = () => Now, OpenSocket = Open };

        public ClientOptions Options { get; }

        public double Now { get; set; }

        public List<FakeSocket> Sockets { get; } = new();

        public FakeSocket Socket => Sockets[^1];

        /// <summary>The packets of the client, as observations of the scripts.</summary>
        public List<JsonObject> Received { get; } = new();

        public JsonValue LastRequest => Received.Last(seen => seen["client"].IsText("request"));

        public DunlinClient Connect() => Admit(new DunlinClient(Url, Options));

        public T Admit<T>(T client, string admission = Admission) where T : DunlinClient
        {
            _client = client;
            client.Update();
            client.Update();
            Send(Wire.Packet(Wire.Handshake, Wire.Bytes(admission)));
            Assert.Equal(ClientState.Connected, client.State);
            return client;
        }

        /// <summary>Delivers bytes, and updates the client until it has read them.</summary>
        public void Send(byte[] bytes)
        {
            var socket = Socket;
            socket.Deliver(bytes);
            while (socket.HasUnread && socket.State == SocketState.Open) _client!.Update();
        }

        public void Push(string route, string body) => Send(Wire.Push(route, Wire.Bytes(Quoted(body))));

        /// <summary>Responds to the last request.</summary>
        public void Answer(string body, bool isError = false) =>
            Send(Wire.Response(LastRequest["id"].AsInt64(), Wire.Bytes(Quoted(body)), isError ? Wire.ErrorFlag : 0));

        /// <summary>Responds to the join request and <c>$sync</c>, and sends a snapshot.</summary>
        public void Enter(string parts, string service = "Table", string answer = "null")
        {
            Answer(answer);
            Answer("{}");
            Snapshot(parts, service);
        }

        public void Snapshot(string parts, string service = "Table") =>
            Send(Wire.Push("$patch", Wire.Join(Wire.PatchHead(1, _roomTime += 50, 0, service, "pond"), Wire.SetParts(JsonValue.Parse(Quoted(parts))))));

        /// <summary>The packet of the next patch.</summary>
        public byte[] Patch(params byte[][] parts) =>
            Wire.Push("$patch", Wire.Join(Wire.PatchHead(1, _roomTime += 50, 50, "", ""), Wire.Join(parts)));

        /// <summary>JSON that is written with single quotes.</summary>
        public static string Quoted(string json) => json.Replace('\'', '"');

        private FakeSocket Open(Uri address)
        {
            Sockets.Add(new FakeSocket { State = SocketState.Open, Sent = packet => Received.Add(Wire.Observe(packet)) });
            return Socket;
        }
    }
}
