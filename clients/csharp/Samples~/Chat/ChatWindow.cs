// A chat with the server of `dunlin new pond-chat`. Add this component to any object of a scene, and press
// Play.
//
// Api.cs is the output of `cargo run -- gen csharp --out Api.cs --namespace Chat` in the server's folder.
#nullable enable
using System.Collections.Generic;
using Dunlin;
using UnityEngine;

namespace Chat
{
    public sealed class ChatWindow : MonoBehaviour
    {
        private const int LinesMax = 20;

        [SerializeField] private string _url = "ws://127.0.0.1:3250/";
        [SerializeField] private string _room = "pond";
        [SerializeField] private string _user = "unity";

        private readonly Queue<string> _lines = new();
        private PondChatClient? _client;
        private string _draft = "";

        private void OnEnable()
        {
            // The player loop updates the client, so all callbacks run on the main thread.
            _client = new PondChatClient(_url);
            _client.OnLine += line => Show($"{line.From}: {line.Text}");
            _client.Error += error => Show(error.Message);
            _client.Chat.StayJoin(new Join { Room = _room, Name = _user }, members => Show($"In {_room}: {string.Join(", ", members)}"));
        }

        private void OnDisable() => _client?.Dispose();

        private void OnGUI()
        {
            // Don't interpret other users' messages as markup.
            var plain = new GUIStyle(GUI.skin.label) { richText = false };
            GUILayout.Label($"{_url}: {_client?.State}", plain);
            GUILayout.Label(string.Join("\n", _lines), plain);
            _draft = GUILayout.TextField(_draft);
            if (GUILayout.Button("Send") && _client?.Chat.Say(_draft) == true) _draft = "";
        }

        private void Show(string line)
        {
            _lines.Enqueue(line);
            if (_lines.Count > LinesMax) _lines.Dequeue();
        }
    }
}
