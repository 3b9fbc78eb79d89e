// The client's version, which each handshake reports.

export const VERSION = "0.2.0";
