import { render } from "preact";
import { App } from "./app";
import { loadPastedCode, loadSession, protectTabStorage } from "./session";

protectTabStorage();
void loadSession();
addEventListener("hashchange", loadPastedCode);

const root = document.getElementById("app")!;
root.replaceChildren();
render(<App />, root);
