// The colour of a block, which is a rectangle of the timeline such as a run: that of its owner, or with many people that of its project.
import type { LaneRun, Timeline } from "../../model";
import { colour, colourOf, type Use } from "../../people";
import { type Block, ownerOf } from "./blocks";

export interface Colouring {
  isByProject: boolean;
  /** Returns the person or the project of a block; empty: the block is grey. */
  keyOf: (block: Block) => string;
  colourOf: (key: string, use?: Use) => string;
}

/** A few people more than colours are still easier to tell apart than their few projects. */
const mostPeople = 24;

const projectOf = (run: LaneRun) => run.project || run.workspace_slug || "";

export function colouringOf(timeline: Timeline | undefined): Colouring {
  const runs = timeline?.nodes.flatMap(({ runs }) => runs).filter(({ owner }) => owner) ?? [];
  const projects = [...new Set(runs.map(projectOf))].sort();
  // Waiting runs and reservations don't say their project, so they get a project of their user.
  const byUser = new Map(runs.map((run) => [run.owner, projectOf(run)]));
  if (byUser.size <= mostPeople || projects.length < 2) return { isByProject: false, keyOf: ownerOf, colourOf: colour };
  return {
    isByProject: true,
    keyOf: (block) => (block.kind === "run" ? projectOf(block.run) : (byUser.get(ownerOf(block)) ?? "")),
    colourOf: (key, use) => (key && projects.includes(key) ? colourOf(projects.indexOf(key), use) : colour("", use)),
  };
}

/** Reports whether a block belongs to the chosen person or project. Without a choice, all blocks do. */
export const isChosen = (block: Block, only: string, { keyOf }: Colouring) => !only || only === keyOf(block) || only === ownerOf(block);
