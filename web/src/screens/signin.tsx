// The sign-in screen. It leaves the URL unchanged, so that signing in takes the user back to where they were.
import { useSignal } from "@preact/signals";
import { Field } from "../components/controls";
import { Command } from "../components/copy";
import { EmptyBar } from "../frame/bar";
import { session, signIn } from "../session";

export function SignIn() {
  const { provider, problem } = session.value!;
  const key = useSignal("");
  const refusal = useSignal("");
  const busy = useSignal(false);

  const submit = async (event: SubmitEvent) => {
    event.preventDefault();

    busy.value = true;
    const error = await signIn({ key: key.value.trim() });
    refusal.value = error ?? "";
    busy.value = false;
  };

  const loginPath = `/ui/oidc/login?to=${encodeURIComponent(location.pathname + location.search)}`;
  return (
    <>
      <EmptyBar />
      <main class="signin">
        <h1>Sign in to berth</h1>
        <p class="lede">See who's using which GPU, what it costs, and when your job will start.</p>
        {problem && (
          <p class="failure reason" role="alert">
            {problem}
          </p>
        )}
        {provider && (
          <a class="button primary" href={loginPath} target="_self">
            Sign in with {provider}
          </a>
        )}
        <form onSubmit={submit}>
          <Field label="API key" hint="Starts with berth_" problem={refusal.value}>
            <input
              type="password"
              name="key"
              autocomplete="current-password"
              required
              value={key}
              onInput={(event) => (key.value = event.currentTarget.value)}
            />
          </Field>
          <button class={provider ? "" : "primary"} disabled={busy.value}>
            Sign in
          </button>
        </form>
        <p class="soft">
          Or run <Command text="berth ui" /> in a terminal to get a sign-in link.
        </p>
        <p class="soft">
          Need an API key? Ask an admin to run <code>berth member add NAME --key</code>.
        </p>
      </main>
    </>
  );
}
