// Tests the built-in sockets against a loopback listener. Tests~/Generated tests them against real gates.
using System;
using System.Collections.Generic;
using System.IO;
using System.Linq;
using System.Net;
using System.Net.Sockets;
using System.Threading;
using System.Threading.Tasks;

namespace Dunlin.Tests
{
    internal static class SocketTests
    {
        private const int DeadlineMs = 30_000;

        public static IEnumerable<Case> Closing_during_a_handshake_leaves_no_socket() => new[] { "ws", "wss", "tcp", "tls" }.Select(scheme => new Case(scheme, () =>
            Serve(scheme, (client, stream) =>
            {
                Assert.That(stream.ReadByte() >= 0, "the client sent nothing");
                client.Dispose();
                ReadToEnd(stream);
            })));

        public static IEnumerable<Case> A_failed_upgrade_is_reported_with_its_cause() => new[]
        {
            ("HTTP/1.1 403 Forbidden\r\n\r\n", "the server rejected the WebSocket upgrade with status 403"),
            ("HTTP/1.1 101 Switching Protocols\r\nsec-websocket-accept: x\r\n\r\n", "the server's response has an invalid Sec-WebSocket-Accept"),
            (new string('x', 16 << 10), "the server's response to the WebSocket upgrade exceeds 16384 bytes"),
        }.Select(test => new Case(test.Item2, () => Serve("ws", (client, stream) =>
        {
            stream.Write(Wire.Bytes(test.Item1));
            WaitFor(() => client.Reason != null);
            Assert.Equal($"failed to connect: {test.Item2}", client.Reason?.Message);
        })));

        public static void A_silent_or_refusing_address_is_followed_by_the_next()
        {
            static Socket Bound()
            {
                var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
                socket.Bind(new IPEndPoint(IPAddress.Loopback, 0));
                return socket;
            }
            static Task<Socket> Race(CancellationToken token, params Socket[] servers) =>
                AddressRace.ConnectAsync(servers.Select(server => (IPEndPoint)server.LocalEndPoint!), token);
            using Socket silent = Bound(), refusing = Bound(), open = Bound(), filler = Bound();
            // Linux drops the SYNs for a listener whose queue is full.
            silent.Listen(0);
            filler.Connect(silent.LocalEndPoint!);
            open.Listen(1);
            using var deadline = new CancellationTokenSource(DeadlineMs);
            using var connected = Race(deadline.Token, silent, refusing, open).GetAwaiter().GetResult();
            Assert.Equal(open.LocalEndPoint, connected.RemoteEndPoint);
            Assert.Throws<SocketException>(() => Race(deadline.Token, refusing, refusing).GetAwaiter().GetResult());
            var abandoned = Race(deadline.Token, silent);
            deadline.Cancel();
            Assert.Throws<OperationCanceledException>(() => abandoned.GetAwaiter().GetResult());
        }

        public static void A_kick_before_the_end_of_the_connection_is_delivered() => Serve("tcp", (client, stream) =>
        {
            stream.Write(Wire.Packet(Wire.Kick, Wire.Bytes("{\"reason\":\"banned\"}")));
            ReadToEnd(stream);
            WaitFor(() => client.State == ClientState.Closed);
            Assert.Equal("banned", client.Reason?.Message);
        });

        public static void Megabytes_arrive_in_order_in_both_directions() => Serve("tcp", (client, stream) =>
        {
            const int Count = 200;
            byte[] Body(int number) => Enumerable.Repeat((byte)number, 30_000).ToArray();
            int received = 0;
            client.OnBytes("onData", body => received += body.SequenceEqual(Body(received)) ? 1 : 0);
            stream.Write(Wire.Packet(Wire.Handshake, Wire.Bytes("{\"code\":200}")));
            var reading = Task.Run(() => ReadToEnd(stream));
            for (int number = 0; number < Count; number++)
            {
                stream.Write(Wire.Push("onData", Body(number)));
                WaitFor(() => client.NotifyBytes("up", Body(number)));
            }
            WaitFor(() => received == Count);
            WaitFor(() => client.NotifyBytes("up", Body(Count)));
            client.Dispose();
            byte[] expected = Wire.Join(Enumerable.Range(0, Count).Select(number => Wire.Packet(Wire.Data, Wire.Byte(Wire.NotifyFlag), Wire.Text("up"), Body(number))).ToArray());
            Assert.That(reading.Result.AsSpan().IndexOf(expected) > 0, "the notifications differ");
        });

        /// <summary>
        /// Runs a client, and a test with the server's end of its connection. Then the client's loop has to
        /// end.
        /// </summary>
        private static void Serve(string scheme, Action<DunlinClient, NetworkStream> test)
        {
            var listener = new TcpListener(IPAddress.Loopback, 0);
            listener.Start();
            var options = new ClientOptions { Reconnect = false, ConnectTimeout = Timeout.InfiniteTimeSpan };
            using var client = new DunlinClient($"{scheme}://{listener.LocalEndpoint}", options);
            var running = client.RunAsync();
            var accepting = listener.AcceptTcpClientAsync();
            Assert.That(accepting.Wait(DeadlineMs), "the client does not connect");
            listener.Stop();
            using var connection = accepting.Result;
            connection.ReceiveTimeout = connection.SendTimeout = DeadlineMs;
            test(client, connection.GetStream());
            Assert.That(running.Wait(DeadlineMs), "RunAsync does not end");
        }

        private static void WaitFor(Func<bool> condition) =>
            Assert.That(SpinWait.SpinUntil(condition, DeadlineMs), "the condition was not met in time");

        /// <summary>Reads until the client has closed or reset the connection.</summary>
        private static byte[] ReadToEnd(Stream stream)
        {
            var all = new MemoryStream();
            try
            {
                stream.CopyTo(all);
            }
            catch (IOException error) when (error.InnerException is SocketException { SocketErrorCode: SocketError.ConnectionReset })
            {
                // A reset also shows that the socket is closed.
            }
            return all.ToArray();
        }
    }
}
