// The part of the optional peer dependency that the adapter calls, so that the SDK builds without it.
declare module "ai" {
  export const gateway: { languageModel(id: string): unknown };
  export function asSchema(schema: unknown): {
    jsonSchema: unknown;
    validate?: (value: unknown) => Validation | PromiseLike<Validation>;
  };
  export function jsonSchema(schema: unknown, options?: { validate: (value: unknown) => PromiseLike<Validation> }): object;
  export function generateText(options: object): Promise<unknown>;
  export function streamText(options: object): unknown;
  export function createDownload(): (requests: unknown[]) => Promise<unknown[]>;
  export function wrapLanguageModel(options: { model: unknown; middleware: object }): object;
  export class APICallError extends Error {
    constructor(fields: object);
    static isInstance(error: unknown): error is APICallError;
    url: string;
    statusCode?: number;
    responseBody?: string;
    responseHeaders?: Record<string, string>;
    isRetryable: boolean;
  }
  export type Validation = { success: true; value: unknown } | { success: false; error: Error };
}
