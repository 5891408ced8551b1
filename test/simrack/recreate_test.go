package simrack

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/tier"
)

// wantSettings checks that an instance and its run match all patterns, except for those that start with "!".
func wantSettings(u *User, name string, patterns ...string) {
	t := u.rack.t
	t.Helper()

	inst, err := u.Client().Instances.Get(t.Context(), name)
	u.rack.Must(err)
	run, err := u.LatestRun(t.Context(), name)
	u.rack.Must(err)
	text, err := json.Marshal([]any{inst.Template, inst.Description, inst.WebUsers, inst.ToBeDeletedAt, run.Resources, run.Spec})
	u.rack.Must(err)

	for _, pattern := range patterns {
		want := pattern[0] != '!'
		if !want {
			pattern = pattern[1:]
		}
		if regexp.MustCompile(pattern).Match(text) != want {
			t.Errorf("want match of %s to be %v in %s", pattern, want, text)
		}
	}
}

func TestRecreateKeepsFlags(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0].User
		root.putFile("nb.json", `{"name":"nb","kind":"interactive","volume_path":"/w","image":"`+Image+`","command":["sleep","infinity"],
			"resources":{"storage_mib":16},"env":[{"name":"T","value":"${theme}${password}"}],
			"variables":[{"name":"theme","type":"string"},{"name":"password","type":"secret"}]}`)
		root.do("template create -f nb.json")
		r.Hosts[0].AddMember("bob")
		anna := newCheckout(r.Hosts[0].AddMember("anna"), `echo "{env: {OLD: x}, cpus: 1, ports: [db:5432/tcp]}" >berth.yaml`)
		r.env.Dir = anna.dir

		anna.do("up -t nb --var theme=dark --gpus 1 -e MODE=a -p web:8000 --access port:db=public --access web=bob --lifetime 8h --description mine")
		anna.shell(`echo "{env: {NEW: x}, cpus: 2, ports: [db:5432/tcp]}" >berth.yaml`)
		anna.do("up --recreate")
		kept := []string{`"name":"nb"`, `"theme":"dark"`, `"gpu_count":1`, `"8000"`, `"mine"`, `"NEW"`, `!"OLD"`, `"cpu_milli":2000`, `!"0001-01-01`}
		wantSettings(anna.User, "train", append(kept, `"MODE","value":"a"`, `"publish":true`, `\["bob"\]`)...)
		time.Sleep(5 * time.Minute)
		anna.want("up", "^train is running")

		// A later flag wins, and access that was revoked doesn't come back.
		anna.do("set train --memory 3GiB --access port:db=owner --access web=owner")
		anna.want("up --recreate -e MODE=b", "Keeping .*--template")
		anna.shell("sed -i 's/cpus/gpus: 2, cpus/' berth.yaml")
		anna.want("up --recreate", "berth.yaml:1: gpus is overridden by --gpus")
		anna.shell("sed -i 's/gpus: 2, //' berth.yaml")
		wantSettings(anna.User, "train", append(kept, `"MODE","value":"b"`, `"memory_mib":3072`, `!"publish":true`, `!bob`)...)

		anna.do("up --reset-flags --image " + Image + " --trust")
		wantSettings(anna.User, "train", `"name":"shell"`, `"NEW"`, `!MODE`, `"gpu_count":0`)

		// Outside of the directory, the settings of berth.yaml would be lost.
		r.env.Dir = t.TempDir()
		anna.want("up train --recreate", "exit code 2: .*berth.yaml")

		anna.do("up box --image " + Image + " --upload " + anna.dir + " -- sleep 9999")
		anna.do("up box --recreate --gpus 1")
		wantSettings(anna.User, "box", `9999`, `/train"`, `"gpu_count":1`)
		anna.want("sync box", "^No local changes")

		// An instance from the API or the web UI keeps its settings too. Secrets can't be read back.
		_, err := anna.Client().Instances.Create(t.Context(), model.CreateInstanceRequest{
			Name:     "web",
			Template: model.TemplateChoice{Name: "nb", Variables: map[string]string{"theme": "light", "password": "hunter2"}},
		})
		r.Must(err)
		if out := anna.call("GET /berth/v1/instances/web/overrides", ""); strings.Contains(out, "hunter2") || !strings.HasPrefix(out, "200") {
			t.Errorf("want overrides without the secret, got %s", out)
		}
		anna.want("up web --recreate", "exit code 2: .*--var password")
		r.env.Vars = append(r.env.Vars, "password=hunter2")
		anna.do("up web --recreate --var password")
		wantSettings(anna.User, "web", `"theme":"light"`)
	})
}

func TestRecreateKeepsAccessToResults(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")
		anna.do("up nb --access results=members --image " + Image)

		anna.do("up nb --recreate")
		if got := instanceNamed(anna, "nb").ResultsAccess; got != model.ResultsMembers {
			t.Errorf("results access is %q, want members", got)
		}

		// Access that was revoked doesn't come back.
		anna.do("set nb --access results=members")
		anna.do("up nb --recreate --access results=owner")
		anna.do("up nb --recreate")
		if got := instanceNamed(anna, "nb").ResultsAccess; got == model.ResultsMembers {
			t.Error("the results are shared again")
		}
	})
}

func TestRecreateRemovesAPortThatWasMadePublic(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "")
		r.env.Dir = anna.dir
		const withoutPort = "image: " + Image + "\n"
		const withPort = withoutPort + "ports: [db:5432/tcp]\n"
		anna.putFile("berth.yaml", withPort)
		anna.do("up --trust --access port:db=public")

		anna.putFile("berth.yaml", withoutPort)
		anna.wantRefusals("up --trust", "unapplied changes")
		anna.do("up --recreate --trust")
		wantSettings(anna.User, "train", `!"5432"`)
		anna.wantRefusals("up --recreate --trust --access port:db=public", "no port")

		// A later port with that name starts out private.
		anna.putFile("berth.yaml", withPort)
		anna.do("up --recreate --trust")
		wantSettings(anna.User, "train", `"5432"`, `!"publish":true`)
	})
}

func TestRecreateAfterTransferSaysWhatIsLost(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		anna, bob := root.AddMember("anna"), root.AddMember("bob")
		anna.do("up llm --serve 8000 --gpus 1 --no-start --image " + Image)
		root.do("transfer anna/llm --to bob")

		out := bob.do("up llm --recreate --no-start --image " + Image)
		wantResponse(t, out, "llm was transferred, so its earlier flags aren't kept")
	})
}
