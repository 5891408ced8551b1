// Chooses the colors of the timeline's blocks, such as runs: by owner, or by project if there are many people.
import type { LaneRun, Timeline } from "../../model";
import { color, colorOf, type Use } from "../../people";
import { type Block, ownerOf } from "./blocks";

export interface Coloring {
  isByProject: boolean;
  /** Returns the person or project that determines a block's color, or "" if the block is gray. */
  keyOf: (block: Block) => string;
  colorOf: (key: string, use?: Use) => string;
}

/**
 * With more people than this, blocks are colored by project. The limit is a little higher than the number of colors,
 * since reusing a few colors still tells people apart better than the handful of projects that they share.
 */
const maxPeople = 24;

const projectOf = (run: LaneRun) => run.project || run.workspace_slug || "";

export function coloringOf(timeline: Timeline | undefined): Coloring {
  const runs = timeline?.nodes.flatMap(({ runs }) => runs).filter(({ owner }) => owner) ?? [];
  const projects = [...new Set(runs.map(projectOf))].sort();

  // Queued runs and reservations don't name a project, so they borrow one from their user's runs.
  const projectByUser = new Map(runs.map((run) => [run.owner, projectOf(run)]));
  if (projectByUser.size <= maxPeople || projects.length < 2) {
    return { isByProject: false, keyOf: ownerOf, colorOf: color };
  }

  return {
    isByProject: true,
    keyOf: (block) => {
      if (block.kind === "run") return projectOf(block.run);
      return projectByUser.get(ownerOf(block)) ?? "";
    },
    colorOf: (key, use) => {
      if (!key || !projects.includes(key)) return color("", use);
      return colorOf(projects.indexOf(key), use);
    },
  };
}

/** Reports whether a block belongs to the highlighted person or project, only. If only is empty, every block does. */
export const isChosen = (block: Block, only: string, { keyOf }: Coloring) =>
  !only || only === keyOf(block) || only === ownerOf(block);
