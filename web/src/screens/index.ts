// All screens, in navigation order.
import type { ComponentType } from "preact";
import { Compare } from "./compare";
import { Help } from "./help";
import { Instances, Jobs } from "./instances";
import { lazy } from "./lazy";
import { Home } from "./timeline";

const Costs = lazy(async () => (await import("./costs")).Costs);
const Create = lazy(async () => (await import("./create")).Create);
const Nodes = lazy(async () => (await import("./nodes")).Nodes);
const People = lazy(async () => (await import("./people")).People);

export interface Screen {
  /** The first path segment below /ui/. The screen itself interprets the rest of the path. */
  path: string;
  title: string;
  view: ComponentType;
  /** The keyboard shortcut that opens the screen. */
  key?: string;
  /** SVG path data for a 20 × 20 icon. On phones, screens without an icon are listed under "More". */
  icon?: string;
  /** Whether the screen uses the full width of the window. */
  isWide?: boolean;
  /** Whether to leave the screen out of the navigation. */
  isHidden?: boolean;
}

export const screens: Screen[] = [
  { path: "", title: "Timeline", view: Home, key: "t", isWide: true, icon: "M3 5h8M7 10h10M3 15h6M13 15h4" },
  { path: "instances", title: "Instances", view: Instances, key: "i", icon: "M4 4h12v9H4zM7 17h6M10 13v4" },
  { path: "jobs", title: "Jobs", view: Jobs, key: "j", icon: "M4 4h5v5H4zM11 4h5v5h-5zM4 11h5v5H4zM11 11h5v5h-5z" },
  { path: "nodes", title: "Nodes", view: Nodes },
  { path: "costs", title: "Costs", view: Costs, key: "c", icon: "M3 16V9M8 16V5M13 16v-6M18 16V3" },
  { path: "people", title: "Team", view: People },
  { path: "help", title: "Help", view: Help },
  { path: "compare", title: "Compare jobs", view: Compare, isHidden: true },
  { path: "create", title: "New run", view: Create, key: "n", isHidden: true },
];
