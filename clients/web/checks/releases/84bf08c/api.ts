// api.ts: types in the form that `dunlin gen ts` of this release writes. Frozen: do not edit.

export interface Line {
  tags: string[];
  text: string;
}

export interface Topic {
  title: string;
}

export interface Api {
  requests: {
    "Board.join": { in: string; out: number; errors: {}; room: { service: "Board"; enters: true } };
  };
  notifies: {};
  pushes: { onLine: Line; onTopic: Topic };
  rooms: { Board: { readonly cards: readonly string[] } };
  channels: { chat: { events: { onLine: Line; onTopic: Topic }; info: { readonly name: string } } };
}
