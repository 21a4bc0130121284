// What the README's recipes leave to the reader. The model sends 98 tokens, and then stalls until the file `resume` exists.
import { existsSync } from "node:fs";
import { appendFile } from "node:fs/promises";
import { setTimeout } from "node:timers/promises";

async function* create(_, { signal }) {
  yield { choices: [{ delta: { content: "x".repeat(98) } }] };
  while (!existsSync("resume")) await setTimeout(20, undefined, { signal });
}

export const MODEL = "model";
export const openai = { chat: { completions: { create } } };
export const countTokens = (text) => text.length;
export const corrections = { save: (key, _, cost, charged) => appendFile("corrections", `${JSON.stringify([key, cost, charged])}\n`) };

export function authenticate(request, _, next) {
  request.user = { tenant: "acme" };
  next();
}
