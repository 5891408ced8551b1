// Usage: chat.mjs openai|anthropic MODEL PROMPT_BYTES. Prints the same as chat.py.
import { subscribe } from "node:diagnostics_channel";
import Anthropic from "@anthropic-ai/sdk";
import OpenAI from "openai";

let requests = 0;
subscribe("undici:request:create", () => requests++);

const [vendor, model, bytes] = process.argv.slice(2);
const api = vendor === "openai" ? new OpenAI().chat.completions : new Anthropic().messages;
const messages = [{ role: "user", content: "x".repeat(Number(bytes)) }];
try {
  for await (const chunk of await api.create({ model, messages, max_tokens: 8, stream: true })) {
    const text = chunk.choices?.[0].delta.content ?? chunk.delta?.text;
    if (text) console.log(text.trim());
  }
} catch (error) {
  console.log(error.message);
}
console.log("retries:", requests - 1);
