// Builds the web page: types and lists of inputs from the OpenAPI document, then the bundle in dist.
// "node build.mjs --watch" rebuilds after each change, without minifying.
import { execFileSync, spawnSync } from "node:child_process";
import { gzipSync } from "node:zlib";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { context, transformSync } from "esbuild";
import { findCycles } from "./cycles.mjs";
import { renderHelp } from "./help.mjs";

const watch = process.argv.includes("--watch");

const cycles = findCycles("src");
if (cycles.length > 0) throw new Error(`modules import each other:\n${cycles.join("\n")}`);

const { schemas } = JSON.parse(readFileSync("../docs/openapi/native.json", "utf8")).components;
const forms = { options: optionsOf("CreateInstanceRequest"), workspaceLimits: limitsOf("WorkspaceLimitsChange"), clusterLimits: limitsOf("LimitChanges") };
writeFileSync("src/forms.gen.json", JSON.stringify(forms, undefined, 2));
const help = renderHelp();
const helpDirectory = `help-${help.hash}`; // browsers cache it forever
writeFileSync("src/help.gen.ts", `export const directory = "${helpDirectory}";\nexport type Topic = ${help.topics.map((topic) => JSON.stringify(topic)).join(" | ")};\n`);
execFileSync("node_modules/.bin/openapi-typescript", ["../docs/openapi/native.json", "--output", "src/native.gen.d.ts"], { stdio: ["ignore", "ignore", "inherit"] });
if (!watch && spawnSync(process.execPath, ["--run", "check"], { stdio: "inherit" }).status !== 0) process.exit(1);

for (const name of readdirSync("dist")) if (name !== ".gitignore") rmSync(`dist/${name}`, { recursive: true });
mkdirSync(`dist/${helpDirectory}`);
for (const [name, html] of Object.entries(help.pages)) writeFileSync(`dist/${helpDirectory}/${name.replaceAll("/", ".")}.html`, html);

// optionsOf returns the fields of a request that are flags of berth, with those of the objects in the request.
function optionsOf(request, parent = "") {
  return Object.entries(schemas[request].properties).flatMap(([name, property]) => {
    const target = property.$ref?.split("/").at(-1);
    const { type, enum: words, description: hint, "x-flag": flag, "x-unit": unit } = { ...schemas[target], ...property };
    if (target === "Overrides") return []; // it repeats the other fields
    if (target && type === "object") return optionsOf(target, `${name}.`);
    return flag ? [{ path: parent + name, flag, type: [type].flat()[0], unit, words, hint }] : [];
  });
}

// limitsOf returns the limits that a request can change.
function limitsOf(request) {
  return Object.entries(schemas[request].properties).flatMap(([name, { description, "x-title": title, "x-flag": flag, "x-for-admins": isForAdmins, "x-grants": isGrant = false }]) =>
    flag ? [{ name, title, flag, isForAdmins, isGrant, isMoney: name.endsWith("_micro_usd"), isTime: name.endsWith("_seconds"), hint: `${description[0].toUpperCase()}${description.slice(1)}.` }] : [],
  );
}

const bundle = await context({
  entryPoints: { page: "src/main.tsx", style: "src/style.css" },
  bundle: true,
  splitting: true,
  format: "esm",
  target: "es2022",
  jsx: "automatic",
  jsxImportSource: "preact",
  outdir: "dist",
  entryNames: "[name]-[hash]",
  chunkNames: "[name]-[hash]",
  assetNames: "[name]-[hash]",
  minify: !watch,
  sourcemap: watch ? "inline" : false,
  metafile: true,
  plugins: [{ name: "index.html", setup: (build) => build.onEnd(writeIndex) }],
});

if (watch) {
  await bundle.watch();
} else {
  await bundle.rebuild();
  await bundle.dispose();
  compress();
}

// writeIndex fills the names of the bundled files, which contain hashes, into index.html.
function writeIndex(result) {
  if (!result.metafile) return;
  const names = Object.entries(result.metafile.outputs);
  const find = (source) => names.find(([, output]) => output.entryPoint === source)?.[0].replace("dist/", "");
  let html = readFileSync("src/index.html", "utf8").replace("/ui/STYLE", "/ui/" + find("src/style.css")).replace("SCRIPT", find("src/main.tsx"));
  // The first paint needs nothing but the document, and the browser learns of all other first files at once.
  const firstStyle = ["src/base.css", "src/frame/style.css"].map((name) => readFileSync(name, "utf8")).join("");
  html = html.replace("FIRST_STYLE", () => transformSync(firstStyle, { loader: "css", minify: true }).code.trim());
  const chunks = result.metafile.outputs[`dist/${find("src/main.tsx")}`].imports.filter(({ kind }) => kind === "import-statement");
  html = html.replace("PRELOADS", chunks.map(({ path }) => `<link rel="modulepreload" href="${path.replace("dist/", "/ui/")}">`).join("\n"));
  html = html.replace("ICON", `data:image/svg+xml,${encodeURIComponent(readFileSync("src/icon.svg", "utf8").trim())}`);
  writeFileSync("dist/index.html", html);
}

// compress writes a file with the suffix .gz beside each file. The server sends these files to browsers.
function compress() {
  for (const name of readdirSync("dist")) {
    if (name !== ".gitignore" && name !== helpDirectory) writeFileSync(`dist/${name}.gz`, gzipSync(readFileSync(`dist/${name}`), { level: 9 }));
  }
}
