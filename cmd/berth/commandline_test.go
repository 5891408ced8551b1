package main

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/api"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
	"berth/test/support/fakecluster"
)

// commandLineLab runs berth against a server that counts the requests that could change something.
type commandLineLab struct {
	env     local.Env
	changes atomic.Int64
}

// newCommandLineLab starts a server that has the stopped instance nb.
func newCommandLineLab(t *testing.T) *commandLineLab {
	t.Helper()

	// t.TempDir can be too long for the path of a socket.
	dir, err := os.MkdirTemp("", "berth")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })

	socket := filepath.Join(dir, "s")
	lab := &commandLineLab{env: local.Env{Dir: dir, Vars: []string{"HOME=" + dir, "BERTH_SOCKET=" + socket}}}
	observe := func(route, method string, _ bool) func(int) {
		if method != http.MethodGet && route != api.BasePath+"/check" {
			lab.changes.Add(1)
		}
		return func(int) {}
	}

	server, err := fakecluster.Start(socket, filepath.Join(dir, "r"), fakecluster.Config{
		Templates: templates(),
		API:       func(c *api.Config) { c.Observe = observe },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)

	code, output := lab.run(t, "up", "nb", "-t", "demo", "--no-start")
	if code != 0 || lab.changes.Load() == 0 {
		t.Fatalf("berth up exits with %d after %d changes: %s", code, lab.changes.Load(), output)
	}
	return lab
}

func (lab *commandLineLab) run(t *testing.T, args ...string) (code int, output string) {
	t.Helper()
	in, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = in.Close() }()

	out, err := os.Create(filepath.Join(lab.env.Dir, "output"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = out.Close() }()

	ctx, cancel := context.WithTimeout(t.Context(), scriptTime)
	defer cancel()
	code = cli.ExecuteContext(ctx, lab.env, newRootCommand, args, in, out, out)
	return code, readFile(t, out.Name())
}

// wantRefusal checks that c fails with the given arguments, says why, and doesn't try to change anything.
func (lab *commandLineLab) wantRefusal(t *testing.T, c *cobra.Command, why string, args ...string) {
	t.Helper()
	args = slices.Concat(strings.Fields(c.CommandPath())[1:], args)

	before := lab.changes.Load()
	code, output := lab.run(t, args...)
	changes := lab.changes.Load() - before
	if code == 0 || changes > 0 || !strings.Contains(output, why) {
		t.Errorf("berth %q exits with %d after %d changes, want a refusal with %q:\n%s", args, code, changes, why, output)
	}
}

// runnableCommands returns c and the commands below it, except for help topics.
func runnableCommands(c *cobra.Command) (all []*cobra.Command) {
	if c.Runnable() && c.Name() != "help" {
		all = append(all, c)
	}
	for _, sub := range c.Commands() {
		all = append(all, runnableCommands(sub)...)
	}
	return all
}

// fullArguments returns a value for each placeholder in c's usage line, including the optional ones.
func fullArguments(c *cobra.Command) (args []string) {
	for _, word := range strings.Fields(c.Use)[1:] {
		if strings.HasPrefix(strings.TrimLeft(word, "["), "-") || word == "[flags]" {
			break
		}

		value := "nb"
		if first, _, _ := strings.Cut(word, "|"); first == strings.ToLower(first) {
			value = first // a literal, such as on|off
		}
		args = append(args, value)
	}
	return args
}

// TestEveryCommandRefusesExtraWords types surplus words, words after "--" and empty words into every command.
func TestEveryCommandRefusesExtraWords(t *testing.T) {
	lab := newCommandLineLab(t)
	for _, c := range runnableCommands(completeCommandTree(t)) {
		if strings.Contains(c.Use, "COMMAND") {
			lab.wantRefusal(t, c, "empty argument", "", "--", "true")
			continue
		}

		args := fullArguments(c)
		if len(args) > 0 {
			lab.wantRefusal(t, c, "after --", append(args, "--", "nb")...)
			lab.wantRefusal(t, c, "after --", append(args, "--", "--init_from=resume")...)
		} else {
			lab.wantRefusal(t, c, "error: ", "--", "nb")
		}

		if !strings.Contains(c.Use, "...") {
			lab.wantRefusal(t, c, "error: ", append(args, "surplus")...)
		}
		for i := range args {
			withEmpty := slices.Clone(args)
			withEmpty[i] = ""
			lab.wantRefusal(t, c, "empty argument", withEmpty...)
		}
	}
}

// TestEveryCommandRefusesLostFlags repeats each flag that can't be repeated, and gives --timeout nothing to wait for.
func TestEveryCommandRefusesLostFlags(t *testing.T) {
	candidates := []string{
		"2", "3", "30d", "40d", "{}", `{"a":1}`, "results=owner", "results=members",
	}

	lab := newCommandLineLab(t)
	for _, c := range runnableCommands(completeCommandTree(t)) {
		args := fullArguments(c)
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if strings.Contains(f.Usage, "repeatable") && !cli.IsRepeatable(f) {
				t.Errorf("%s --%s needs cli.AllowRepeats", c.CommandPath(), f.Name)
			}
			if cli.IsRepeatable(f) || (f.Hidden && f.Value.Type() == "func") { // the latter is another flag's alias
				return
			}

			values := slices.Clone(candidates)
			if choice, ok := f.Value.(interface{ Words() []string }); ok {
				values = append(values, choice.Words()...)
			}
			values = slices.DeleteFunc(values, func(value string) bool { return f.Value.Set(value) != nil })
			if len(values) < 2 {
				t.Errorf("%s --%s needs two valid values among the candidates", c.CommandPath(), f.Name)
				return
			}

			flags := []string{"--" + f.Name, values[0], "--" + f.Name, values[1]}
			lab.wantRefusal(t, c, "--"+f.Name+" specified twice", append(flags, args...)...)
		})

		switch {
		case c.Flags().Lookup("timeout") == nil || c.Name() == "wait":
		case c.Flags().Lookup("detach") != nil:
			lab.wantRefusal(t, c, "--timeout and --detach", append(args, "--timeout", "1h", "--detach")...)
		default:
			lab.wantRefusal(t, c, "--timeout requires", append(args, "--timeout", "1h")...)
		}
	}
}

// TestEveryCommandWithSeveralNames requires each such command to do all of its work or none, unless it only stops or
// deletes things.
func TestEveryCommandWithSeveralNames(t *testing.T) {
	// Each line has the bad name "typo", where possible after a good one.
	allOrNothing := map[string]string{
		"start":                "nb typo --gpus 2",
		"restart":              "nb typo",
		"keep":                 "nb typo",
		"transfer":             "nb typo --to root",
		"notify test":          "typo other",
		"image reinstate":      "typo other",
		"admin node accept":    "host1 typo",
		"admin node adopt":     "typo one two",
		"admin node check":     "host1 typo",
		"admin node cordon":    "host1 typo",
		"admin node drain":     "host1 typo",
		"admin node fence":     "host1 typo",
		"admin node reset-key": "host1 typo",
		"admin node restore":   "host1 typo",
		"admin node set":       "host1 typo --label a=b",
		"admin node uncordon":  "host1 typo",
		"admin node undrain":   "host1 typo",
		"admin device clear":   "host1/0 typo",
		"admin device drain":   "host1/0 typo",
		"admin device enable":  "host1/0 typo",
	}
	doesWhatItCan := []string{"stop", "sleep", "rm", "revoke", "logout", "forget", "reap", "cp"}
	changesNothing := []string{"port-forward"}

	lab := newCommandLineLab(t)
	for _, c := range runnableCommands(completeCommandTree(t)) {
		takesSeveral := strings.Contains(c.Use, "...") && !strings.Contains(c.Use, "COMMAND")
		if !takesSeveral || slices.Contains(doesWhatItCan, c.Name()) || slices.Contains(changesNothing, c.Name()) {
			continue
		}

		line, listed := allOrNothing[strings.TrimPrefix(c.CommandPath(), "berth ")]
		if !listed {
			t.Errorf("%s takes several names: check them first with cli.CheckAll, and add it here", c.CommandPath())
			continue
		}
		lab.wantRefusal(t, c, "typo", strings.Fields(line)...)
	}
}
