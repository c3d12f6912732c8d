// The types of console.js and of the API's answers, for the type checker. It is not served.

export type Bytes = string | { b64: string };
/** A cell above 4 KiB has only its start. */
export type Cell = Bytes | { start: Bytes; bytes: number };
export type Collection = "hash" | "list" | "set" | "zset" | "stream";

export interface Key { key: Bytes; key64: string; type: string; revision: string }
export interface Folder { prefix: Bytes; prefix64: string }
export interface Page { keys: Key[]; folders?: Folder[]; cursor?: string | null }
export interface ClusterEvent { id: string; at_ms: number; kind: string; node: number; text: string }
export interface ApiError extends Error { status: number; body: { current?: Key | null } }

export interface Shard {
  shard: number; first_slot: number; last_slot: number; nodes: { id: number; name: string }[];
  split: { child: number; progress: string } | null;
  load: {
    leader: number | null; silent: number[]; can_lose: number; bytes: number;
    writes_per_second: number; is_cleaning: boolean; rejoining: string | null;
  } | null;
}
export interface Shards { own: number; shards: Shard[]; consoles: Record<number, string | undefined> }

export interface Usage { keys: number; bytes: number; requests: number }
export interface SlotRange extends Usage { first_slot: number; last_slot: number }
export interface SlotUsage extends Usage { slot: number }
export interface SlotSummary {
  shard: number; has_answered: boolean; other_bytes: number; halving_slot: number | null; notes: string[];
  total: SlotRange; ranges: SlotRange[]; largest: SlotUsage[]; busiest: SlotUsage[];
}

type Child = Node | string | number | false | null | undefined;
export type Content = Child | Child[];
type Field = "database" | "prefix" | "separators" | "pattern" | "type" | "prompt-database" | "line";

export function $(id: Field): HTMLInputElement;
export function $(id: "filter" | "prompt"): HTMLFormElement;
export function $(id: "dialog"): HTMLDialogElement;
export function $(id: string): HTMLElement;
export function el(selector: "textarea", attributes: object): HTMLTextAreaElement;
export function el(selector: string, ...children: (Content | object)[]): HTMLElement;
export function render(parent: Element, ...children: Content[]): void;
export function table(label: string, columns: Content[], rows: Content[][]): HTMLElement;
export function api<Answer>(method: string, path: string, request?: object): Promise<Answer>;
export function stored(name: "localStorage"): Record<string, string | undefined>;
export function toast(tone: string, text: string): void;
export function capital(text: string): string;
export function count(value: number): string;
export function size(bytes: number): string;
export const updates: {
  addEventListener(name: "view", listener: (event: CustomEvent<{ view: string }>) => void): void;
};
