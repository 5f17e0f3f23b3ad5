// The client's Kafka settings. They have the names and meanings of KafkaJS, which release 0.2.0 used.
import type { Socket } from "node:net";
import type { ConnectionOptions } from "node:tls";

type Log = (message: string, extra?: object) => void;

export interface SaslExchange<Result> {
  /** Returns the bytes to send, after their length as a 32-bit integer. */
  request: { encode(): Buffer | Promise<Buffer> };
  response?: { decode(bytes: Buffer): Buffer | Promise<Buffer>; parse(data: Buffer): Result };
}

/** A mechanism that another package implements, such as IAM for Amazon MSK. */
export interface SaslProvider {
  mechanism: string;
  authenticationProvider(context: {
    host: string;
    port: number;
    logger: Record<"info" | "error" | "warn" | "debug", Log>;
    saslAuthenticate<Result>(exchange: SaslExchange<Result>): Promise<Result | void>;
  }): { authenticate(): Promise<void> };
}

export type Sasl =
  | { mechanism: "plain" | "scram-sha-256" | "scram-sha-512"; username: string; password: string }
  | { mechanism: "oauthbearer"; oauthBearerProvider(): Promise<{ value: string; extensions?: Record<string, string> }> }
  | {
      mechanism: "aws";
      authorizationIdentity: string;
      accessKeyId: string;
      secretAccessKey: string;
      sessionToken?: string;
    }
  | SaslProvider;

export interface LogEntry {
  namespace: string;
  level: number;
  label: string;
  log: { timestamp: string; message: string };
}

/** Times are in milliseconds. */
export interface KafkaOptions {
  /** Overrides the client's `brokers`. A function is called on first use. */
  brokers?: string[] | (() => string[] | Promise<string[]>);
  clientId?: string;
  ssl?: ConnectionOptions | boolean;
  sasl?: Sasl;
  /** Connecting and authenticating share the sum of this and `authenticationTimeout`. Defaults: 1,000 and 10,000. */
  connectionTimeout?: number;
  authenticationTimeout?: number;
  /** How long before its end a SASL session is renewed. */
  reauthenticationThreshold?: number;
  /** The deadline of each call, including its retries. Default 30,000. */
  requestTimeout?: number;
  /** Ignored: every call has a deadline. */
  enforceRequestTimeout?: boolean;
  /** By default a call is retried until its deadline, with pauses that double from 100 to 1,000. */
  retry?: {
    retries?: number;
    initialRetryTime?: number;
    maxRetryTime?: number;
    multiplier?: number;
    /** Ignored. */
    factor?: number;
    /** Ignored. */
    restartOnFailure?(error: Error): Promise<boolean>;
  };
  socketFactory?(target: { host: string; port: number; ssl: ConnectionOptions; onConnect(): void }): Socket;
  /** Below 2, the client does not warn about an outage. */
  logLevel?: number;
  logCreator?(level: number): (entry: LogEntry) => void;
}

const WARN = 2;

export function warn({ logLevel = WARN, logCreator }: KafkaOptions, message: string): void {
  if (logLevel < WARN) return;
  const log = { timestamp: new Date().toISOString(), message };
  if (logCreator) logCreator(logLevel)({ namespace: "holdfast", level: WARN, label: "WARN", log });
  else console.warn("holdfast: %s", message);
}
