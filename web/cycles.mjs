// Finds modules of the page that import each other, also through other modules. Imports of types count.
import { existsSync, globSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";

const importsOf = (file) =>
  [...readFileSync(file, "utf8").matchAll(/\b(?:from |import ?\(?)"(\.[^"]*)"/g)].flatMap(([, path]) => {
    const candidates = [".ts", ".tsx", "/index.ts", "/index.tsx"].map((end) => join(dirname(file), path + end));
    return candidates.find(existsSync) ?? [];
  });

/** Returns the cycles of imports in a folder, each as a line. */
export function findCycles(folder) {
  const cycles = [];
  const done = new Set();
  function visit(file, path) {
    if (path.includes(file)) return void cycles.push([...path.slice(path.indexOf(file)), file].join(" → "));
    if (done.has(file)) return;
    for (const next of importsOf(file)) visit(next, [...path, file]);
    done.add(file);
  }
  for (const file of globSync(`${folder}/**/*.{ts,tsx}`)) visit(file, []);
  return cycles;
}
