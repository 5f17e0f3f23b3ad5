// Translates KafkaOptions into the options of @platformatic/kafka.
import type { BaseOptions, SASLCustomAuthenticator, SASLOptions } from "@platformatic/kafka";
import { type KafkaOptions, type Sasl, type SaslExchange, type SaslProvider, warn } from "./options.js";
import type { SocketOptions } from "./tls.js";

function withLength(bytes: Buffer): Buffer {
  const length = Buffer.alloc(4);
  length.writeInt32BE(bytes.length);
  return Buffer.concat([length, bytes]);
}

function authenticator(sasl: SaslProvider, options: KafkaOptions): SASLCustomAuthenticator {
  const report = (message: string) => warn(options, message);
  const logger = { error: report, warn: report, info() {}, debug() {} };
  return (_mechanism, connection, send, _username, _password, _token, callback) => {
    let last: Awaited<ReturnType<typeof send.async>> | undefined;
    async function saslAuthenticate<Result>({ request, response }: SaslExchange<Result>): Promise<Result | void> {
      last = await send.async(connection, (await request.encode()).subarray(4));
      if (response) return response.parse(await response.decode(withLength(last.authBytes)));
    }
    async function authenticate(): Promise<void> {
      const { host = "", port = 0 } = connection;
      await sasl.authenticationProvider({ host, port, logger, saslAuthenticate }).authenticate();
      if (!last) throw new Error(`the SASL mechanism ${sasl.mechanism} sent nothing`);
    }
    authenticate().then(
      () => callback(null, last),
      (error) => callback(error),
    );
  };
}

function credentials(sasl: Sasl, options: KafkaOptions): Omit<SASLOptions, "mechanism"> {
  if ("authenticationProvider" in sasl) return { authenticate: authenticator(sasl, options) };
  if ("username" in sasl) return { username: sasl.username, password: sasl.password };
  const message = async (): Promise<string> => {
    if ("accessKeyId" in sasl)
      return [sasl.authorizationIdentity, sasl.accessKeyId, sasl.secretAccessKey, sasl.sessionToken ?? ""].join("\0");
    const { value, extensions = {} } = await sasl.oauthBearerProvider();
    const pairs = Object.entries({ auth: `Bearer ${value}`, ...extensions }).map((pair) => `${pair.join("=")}\x01`);
    return `n,,\x01${pairs.join("")}\x01`; // RFC 7628
  };
  return {
    authenticate: (_mechanism, connection, send, _username, _password, _token, callback) =>
      void message().then(
        (text) => send(connection, Buffer.from(text), callback),
        (error) => callback(error),
      ),
    // A broker refuses a token with a reply that is not empty.
    authBytesValidator: (reply, callback) =>
      "accessKeyId" in sasl || !reply.length ? callback(null, reply) : callback(new Error(String(reply))),
  };
}

function transport(options: KafkaOptions): SocketOptions | undefined {
  const { socketFactory } = options;
  const ssl = options.ssl === true ? {} : options.ssl || undefined;
  if (!socketFactory) return ssl;
  return { open: (host, port, onConnect) => socketFactory({ host, port, ssl: ssl!, onConnect }) };
}

export async function settings(options: KafkaOptions): Promise<BaseOptions> {
  const { brokers = [], sasl } = options;
  return {
    clientId: options.clientId ?? "holdfast-client",
    bootstrapBrokers: typeof brokers === "function" ? await brokers() : brokers,
    connectTimeout: (options.connectionTimeout ?? 1000) + (options.authenticationTimeout ?? 10_000),
    requestTimeout: options.requestTimeout,
    retries: 0, // Connection retries, because the library's attempts have no common deadline
    tls: transport(options),
    sasl: sasl && {
      mechanism: sasl.mechanism.toUpperCase() as SASLOptions["mechanism"],
      reauthLeadTime: options.reauthenticationThreshold,
      ...credentials(sasl, options),
    },
  };
}
