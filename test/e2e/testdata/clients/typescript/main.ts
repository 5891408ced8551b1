import createClient from "openapi-fetch";
import type { paths } from "./berth.js";

const api = createClient<paths>({ baseUrl: process.env.BERTH_URL, headers: { Authorization: `Bearer ${process.env.BERTH_TOKEN}` } });
const path = { id: "default" };
const { data: workspace, error, response } = await api.GET("/berth/v1/workspaces/{id}", { params: { path } });
if (error) throw new Error(error.detail);
workspace.limits.gpus = 4;
const header = { "If-Match": response.headers.get("ETag")! };
const changed = await api.PATCH("/berth/v1/workspaces/{id}", { params: { path, header }, body: workspace });
if (changed.error) throw new Error(changed.error.detail);
const { data: page } = await api.GET("/berth/v1/instances", { params: { query: { status: "RUNNING" } } });
for (const instance of page!.items) console.log(`${instance.name}: ${instance.resources.gpu_count.toFixed()} of ${changed.data.limits.gpus} GPUs`);
