package e2e

import (
	"testing"

	testdaemon "berth/test/support/daemon"
)

// TestEnvironment checks that a container has the variables and secrets of the command line, and
// that the next start has the new value of a secret.
func TestEnvironment(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()

	d.secret("hf_old\n")
	const show = `echo "$TOKEN|$GREETING|$NVIDIA_TF32_OVERRIDE"`
	r := d.submitJob("show", show, "--secret", "HF_TOKEN=TOKEN", "-e", "GREETING=${command} $HOME", "-e", "NVIDIA_TF32_OVERRIDE=0")
	equal(t, "the environment", r.Stdout, "hf_old|${command} $HOME|0\n")

	d.secret("hf_new")
	d.Run("start", "show", "--yes")
	r = d.RunWithInput("", "wait", "show", "--logs")
	equal(t, "the environment after a change of the secret", r.Stdout, "hf_old|${command} $HOME|0\nhf_new|${command} $HOME|0\n")

	d.Run("secret", "rm", "HF_TOKEN")
	out, _ := d.Berth("start", "show", "--yes")
	wantText(t, out, "needs secret HF_TOKEN")
}

// secret stores the secret HF_TOKEN.
func (d *daemon) secret(value string) {
	d.T.Helper()
	if r := d.RunWithInput(value, "secret", "set", "HF_TOKEN"); r != (testdaemon.Result{Stdout: r.Stdout}) {
		d.T.Fatalf("set the secret: %+v", r)
	}
}
