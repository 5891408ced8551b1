package simrack

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"berth/model"
	"berth/runtime"
	"berth/test/support/need"
	"berth/test/support/tier"
)

// checkouts lets a user run commands in the repositories a, b and c, in a2, which is another clone of a, and in ".".
type checkouts struct {
	*User
	top, commit string
}

func newCheckouts(t *testing.T, r *Rack) checkouts {
	need.Programs(t, "git")
	sh := exec.Command("sh", "-ec", `git init -q -b main a; cd a; git remote add origin https://git.lab/a
		echo 'upload: .' >berth.yaml; echo '[tool.setuptools_scm]' >pyproject.toml
		git add .; git -c user.name=a -c user.email=a@b commit -qm a; git rev-parse HEAD; cd ..
		cp -r a a2; git clone -q a b; git init -q c`)
	sh.Dir = t.TempDir()
	out, err := sh.Output()
	r.Must(err)
	return checkouts{r.Hosts[0].AddMember("anna"), sh.Dir, strings.TrimSpace(string(out))}
}

func (c checkouts) in(dir string) *User {
	c.rack.env.Dir = filepath.Join(c.top, dir)
	return c.User
}

func (c checkouts) get(dir, ref string) (inst model.Instance) {
	c.rack.t.Helper()
	c.rack.Must(json.Unmarshal([]byte(c.in(dir).Berth("get", ref, "-o", "json")), &inst))
	return inst
}

func (c checkouts) wantError(dir, command, want string) {
	c.rack.t.Helper()
	if out, err := c.in(dir).TryBerth(c.rack.t.Context(), strings.Fields(command)...); err == nil || !strings.Contains(out, want) {
		c.rack.t.Errorf("in %s, berth %s: want an error with %q, got %q", dir, command, want, out)
	}
}

func TestRepositoriesRunTheSameNameAtOnce(t *testing.T) {
	tier.Gate(t)
	for name, shape := range trainShapes {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
				c := newCheckouts(t, r)
				args := slices.Concat(shape.flags, []string{"--trust", "--", "work"})
				submit(c.in("a"), "train", args...)
				a := c.get(".", "train")
				c.wantError("b", "stop train", a.ID)
				submit(c.in("b"), "train", args...)
				b := c.get("b", "train")
				for dir, id := range map[string]string{"a": a.ID, "a2": a.ID, "b": b.ID} {
					c.in(dir).Await("RUNNING.*Commit: "+c.commit+" on main Upload: sha256:.* Image digest: sha256:", "get", shape.container)
					if part := c.get(dir, shape.container); part.JobID() != id {
						t.Errorf("in %s, %s is %s", dir, shape.container, part.ID)
					}
				}
				for _, command := range []string{"stop", "rm -y", "wait", "logs", "job results", "run --like"} {
					c.wantError(".", command+" "+shape.container, "is ambiguous")
					c.wantError("c", command+" "+shape.container, "this repository has no job")
				}
				c.wantError("a2", "run train --trust --image "+Image, "berth stop "+a.ID)
				c.wantError("a", "wait --timeout 1s "+b.ID, " "+b.ID)
				c.in("a").Await("^train "+b.ID+"$", "ps", "-o", "name")
				c.in("a2").Berth("stop", "train", "--wait")
				c.in("b").Await("Status: RUNNING", "get", "train")

				c.in("a").Berth("run", "-d", "train", "--like", "train")
				c.in("a").Await("RUNNING.*Commit: "+c.commit, "get", "train")
				if c.get("a", "train-v1").ID != a.ID || c.get("b", "train").ID != b.ID {
					t.Error("the wrong job was renamed")
				}
				for _, spec := range r.Hosts[0].Containers.Started() {
					if slices.Contains(spec.Env, "BERTH_RESULTS="+runtime.ResultsPath) && !slices.Contains(spec.Env, "BERTH_GIT_COMMIT="+c.commit) {
						t.Errorf("no commit in %q", spec.Env)
					}
				}
			})
		})
	}
}

func TestResultsStayInTheirRepository(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: pipeline}, func(t *testing.T, r *Rack) {
		c := newCheckouts(t, r)
		c.in("a").Await("SETUPTOOLS_SCM_PRETEND_VERSION", "run", "prep", "--image", Image, "--trust", "--", "score", "0.5")
		c.in("c").Berth("run", "prep", "--image", Image, "--", "score", "0.7")
		submit(c.in("a2"), "eval", "--trust", "--after", "prep", "--", "collect")
		wantInputs(c.in("a"), "eval", `"loss":0.5`)
		c.wantError(".", "run --after prep --image "+Image, "is ambiguous")
		c.wantError("a2", "run prep -f ../b/berth.yaml --trust --after eval --image "+Image, "this repository has no job")

		c.in("a").Berth("run", "prep", "-f", "none", "--image", Image, "--", "score", "0.4")
		c.in("a").Berth("start", "eval")
		wantInputs(c.in("a"), "eval", `"loss":0.4`)

		for range 2 { // the second time, only the volumes are left
			for dir, loss := range map[string]string{"a": "0.4", "c": "0.7"} {
				c.in(dir).Await(`"loss":`+loss, "job", "results", "prep", "-")
				c.wantError("b", "job results prep -", "prep")
				c.wantError(".", "volume get prep", "is ambiguous")
			}
			for _, dir := range []string{"a", "c"} {
				_, _ = c.in(dir).TryBerth(t.Context(), "rm", "-y", "prep")
			}
		}
		c.wantError("c", "get prep", "not found")

		c.in("a").Berth("up", "box", "-t", "shell", "--image", Image, "--trust")
		c.in("a").Berth("up", "box", "-t", "shell", "--image", Image, "--trust", "--recreate")
		c.in("c").Await("Commit: "+c.commit+" on main .at creation; syncs don't update it. Upload: sha256:", "get", "box")
		started := r.Hosts[0].Containers.Started()
		if slices.Contains(started[len(started)-1].Env, "BERTH_GIT_COMMIT="+c.commit) {
			t.Error("an instance got a commit that a sync would make wrong")
		}
		c.wantError("a", "run box --trust --image "+Image, "instance box already exists")
	})
}
