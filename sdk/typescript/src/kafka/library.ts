// The only file that imports other packages at run time. bundle.mjs puts them into it.
import { decode } from "@msgpack/msgpack";
import * as kafka from "@platformatic/kafka";
import { apiVersionsV1, heartbeatV3, type metadataV12 } from "@platformatic/kafka/apis";

export { allowedSASLMechanisms, compatibilityPartitioner, findErrorBy } from "@platformatic/kafka";

/** The embedded broker announces later versions of these requests, but garbles its answers to them. */
const MAX_VERSIONS: Record<string, number> = {
  ListOffsets: 3,
  FindCoordinator: 2,
  JoinGroup: 5,
  SyncGroup: 3,
  Heartbeat: 3,
  LeaveGroup: 1,
  OffsetCommit: 7,
  OffsetFetch: 5,
};
type Versions = kafka.Callback<apiVersionsV1.ApiVersionsResponseApi[]>;

/** Every broker answers version 1 of ApiVersions. The library would ask with version 3. */
function listApis(client: kafka.Base, callback: Versions): void {
  client[kafka.kGetBootstrapConnection]((error, connection) => {
    if (error) return callback(error);
    apiVersionsV1.api(connection!, "", "", (error, response) => {
      for (const api of response?.apiKeys ?? [])
        api.maxVersion = Math.max(api.minVersion, Math.min(api.maxVersion, MAX_VERSIONS[api.name] ?? Infinity));
      callback(error, response?.apiKeys);
    });
  });
}

export class Producer extends kafka.Producer {
  override [kafka.kListApis](callback: Versions): void {
    listApis(this, callback);
  }
}

const SESSION_EPOCH_ARGUMENT = 6;

export class Consumer extends kafka.Consumer {
  override [kafka.kListApis](callback: Versions): void {
    listApis(this, callback);
  }

  /** Returns the topics that this login can see, including those that lack a leader. */
  topicNames(): Promise<string[]> {
    return new Promise((resolve, reject) =>
      this[kafka.kGetBootstrapConnection]((error, connection) => {
        if (error) return reject(error);
        this[kafka.kGetApi]<unknown[], metadataV12.MetadataResponse>("Metadata", (error, api) => {
          if (error) return reject(error);
          api!(connection!, null, false, false, (error: Error | null, answer?: metadataV12.MetadataResponse) => {
            const response = answer ?? ((error as kafka.ResponseError | null)?.response as typeof answer);
            if (response) resolve(response.topics.flatMap((topic) => topic.name ?? []));
            else reject(error);
          });
        });
      }),
    );
  }

  /** The library stops its heartbeats as soon as a rebalance begins. This sends one and ignores the answer. */
  keepSession(): void {
    const coordinator = this.currentMetadata?.brokers.get(this.coordinatorId ?? -1);
    this[kafka.kGetConnection](coordinator!, (error, connection) => {
      if (!error) heartbeatV3.api(connection!, this.groupId, this.generationId, this.memberId!, null, () => {});
    });
  }

  /** Declines fetch sessions. A session has one position per partition, and a client reads at several. */
  override [kafka.kGetApi]<In extends unknown[], Out>(
    name: string,
    callback: kafka.Callback<kafka.API<In, Out>>,
  ): void {
    super[kafka.kGetApi]<In, Out>(name, (error, api) => {
      if (error || name !== "Fetch") return callback(error, api);
      const fetch = (...args: unknown[]) => {
        args[SESSION_EPOCH_ARGUMENT] = -1;
        Reflect.apply(api!, undefined, args);
      };
      callback(null, Object.assign(fetch, api));
    });
  }
}

const text = (bytes: Uint8Array) => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString();

function restore(value: unknown): unknown {
  if (typeof value === "bigint") return Number.isSafeInteger(Number(value)) ? Number(value) : value;
  if (typeof value !== "object" || value === null) return value;
  if (ArrayBuffer.isView(value)) return text(value as Uint8Array);
  if (Array.isArray(value)) return value.map(restore);
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key.slice(1), restore(item)]));
}

/** Decodes MessagePack as parse() decodes JSON. Left alone, the decoder drops a leading U+FEFF and refuses "__proto__". */
export function unpack(bytes: Buffer): unknown {
  const keyDecoder = {
    canBeCached: () => true,
    decode: (all: Uint8Array, start: number, length: number) => `.${text(all.subarray(start, start + length))}`,
  };
  return restore(decode(bytes, { useBigInt64: true, rawStrings: true, keyDecoder }));
}
