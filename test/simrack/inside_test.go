package simrack

import (
	"context"
	"encoding/base64"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/runtime"
	"berth/test/support/tier"
)

// upWithAPI starts an instance that may submit jobs, and returns the CLI inside it.
func upWithAPI(u *User, name string, flags ...string) *User {
	u.rack.t.Helper()
	u.Berth(append([]string{"up", name, "--image", Image, "--api", "jobs"}, flags...)...)
	return enter(u, name, 1)
}

func enter(u *User, name string, attempt int) *User {
	u.rack.t.Helper()
	run, host := u.AwaitRunning(name, attempt)
	inside := host.Inside(run.ID)
	inside.putFile("train.py", `{"loss": 0.25}`)
	return inside
}

func (u *User) putFile(name, text string) {
	u.rack.Must(os.WriteFile(u.env.Path(name), []byte(text), 0o600))
}

func (u *User) do(line string) string {
	u.rack.t.Helper()
	return u.Berth(strings.Fields(line)...)
}

// wantRefusals takes pairs of a command line and a part of its error.
func (u *User) wantRefusals(pairs ...string) {
	u.rack.t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		wantRefusal(u.rack.t, u, pair[1], strings.Fields(pair[0])...)
	}
}

// reportsScript has a python that reports its uploaded script as its metrics.
var reportsScript = map[string]Program{"python": func(_ context.Context, spec runtime.Spec) int {
	script, err := os.ReadFile(HostPath(spec, filepath.Join(spec.Dir, spec.Args[1])))
	if err != nil || os.WriteFile(HostPath(spec, runtime.ResultsPath+"/metrics.json"), script, 0o600) != nil {
		return 1
	}
	return 0
}}

func TestInsideSkill(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: reportsScript}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")
		skill := anna.do("help agents")
		commands := regexp.MustCompile(`(?m)^berth (.*)`).FindAllStringSubmatch(skill, -1)
		if words := len(strings.Fields(skill)); words > 600 || len(commands) < 10 || !strings.HasPrefix(skill, "---\nname: berth\ndescription: ") {
			t.Errorf("the skill has %d words:\n%s", words, skill)
		}
		inside := upWithAPI(anna, "dev", "--on", r.Hosts[1].Name)
		anna.putFile("train.py", `{"loss": 0.25}`)
		anna.putFile("berth.yaml", "image: "+Image)
		anna.do("run --trust --upload . -- python train.py")
		for _, u := range []*User{inside, anna} {
			for _, command := range commands {
				if out := u.do(command[1]); strings.Contains(command[1], "metrics") {
					wantResponse(t, out, "0.25")
				}
			}
		}
	})
}

func TestInsideCannotEscape(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: reportsScript}, func(t *testing.T, r *Rack) {
		host := r.Hosts[0]
		root := host.User // a cluster admin, and no member
		enableCaches(t, host)
		root.putFile("train.py", "private-value")
		root.putFile("leaky.json", `{"name":"leaky","kind":"job","volume_path":"/w","image":"`+Image+`","secrets":[{"name":"OTHER"}]}`)
		for _, line := range []string{"secret set GIVEN --from-file train.py", "secret set OTHER --from-file train.py", "template create -f leaky.json",
			"run old --image " + Image + " -- sleep 1", "rm old",
			"run prep --upload . --cache models --access results=members --image " + Image + " -- python train.py", "image save prep private"} {
			root.do(line)
		}
		dev, other := upWithAPI(root, "dev", "--secret", "GIVEN"), upWithAPI(root, "other")
		other.do("run cousin -- sleep 1")
		other.do("image save other theirs")
		dev.do("run child --cache models -- python train.py")
		const hidden, beyond, outside = "has no job named", "limited to the submitting instance's access", "from inside an instance"
		dev.wantRefusals("run --secret OTHER -- true", beyond, "run --secret ABSENT -- true", beyond, "run -t leaky -- true", beyond,
			"run --share data -- true", beyond, "run --after prep -- true", beyond, "run --after dev:any -- true", beyond,
			"run -p 80 --access web=members -- true", beyond, "run --access port:80=public -- true", beyond, "run -p 22/ssh -- true", beyond,
			"run --api jobs -- true", "can't submit jobs itself", "run --priority 1 -- true", "requires cluster admin",
			"run --volume old -- true", outside, "run --image private -- true", outside, "run --image theirs -- true", "only that instance",
			"run --like prep", hidden, "logs prep", hidden, "job results prep", hidden, "get cousin", hidden, "stop other", hidden,
			"image save prep x", hidden, "image save dev private", "can't replace", "image save dev theirs", "can't replace",
			"up box --image "+Image, outside, "stop dev", outside, "logs dev", outside, "set child --secret OTHER", outside,
			"secret ls", outside, "key create", outside, "image publish private", outside)
		root.wantRefusals("set child --secret OTHER", beyond, "set child --api jobs", "can't submit jobs itself", "set child --after prep", beyond)
		wantResponse(t, dev.do("ps -a -o name"), "^dev\nchild$")
		wantResponse(t, root.do("admin audit --action create_instance"), `root +- +dev +create_instance +child`)

		prep, _ := root.LatestRun(t.Context(), "prep")
		child, _ := dev.LatestRun(t.Context(), "child")
		wantResponse(t, host.Containers.Getenv(child.ID, "GIVEN"), "private-value")
		wantResponse(t, dev.call("GET /berth/v1/runs/"+prep.ID+"/results", ""), "^403")
		wantResponse(t, dev.call("GET /berth/v1/instances/"+prep.Volume+"/files?path=/workspace", ""), "^404")
		wantResponse(t, dev.call("GET /berth/v1/uploads/chunks?name="+filepath.Base(r.env.Dir), ""), `"chunks":\[\]`)
		wantResponse(t, dev.call("POST /berth/v1/instances", `{"name":"x","template":{"name":"job"},"upload":{"id":"`+prep.Spec.Upload.ID+`"}}`,
			"Content-Type", "application/json"), "not one of your uploads")
		caches := map[string]string{}
		for _, spec := range host.Containers.Started() {
			caches[spec.ID] = spec.Cache
		}
		if caches[child.ID] == "" || caches[child.ID] == caches[prep.ID] {
			t.Errorf("the child has the cache %q", caches[child.ID])
		}

		// Names that a container chooses mean nothing to its owner's other work.
		dev.do("run prep --after child -- sleep 1")
		wantResponse(t, root.do("get prep"), prep.Instance)
		dev.do("image save dev " + Image)
		dev.do("image save dev " + Image)
		for u, isOriginal := range map[*User]bool{root: true, other: true, dev: false} {
			u.do("run next --image " + Image + " -- sleep 1")
			if run, _ := u.LatestRun(t.Context(), "next"); (run.Spec.ImageDigest == prep.Spec.ImageDigest) != isOriginal {
				t.Errorf("job %s has the wrong image", run.Instance)
			}
		}

		// An old child doesn't bring back what its parent has lost.
		dev.do("run --like child")
		root.do("set dev -e GIVEN=none")
		root.do("restart dev")
		dev = enter(root, "dev", 2)
		dev.wantRefusals("start child -y", beyond, "restart child -y", beyond, "run --like child", beyond)
		dev.do("job results child")
	})
}

func TestInsideTokenLifetime(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")
		for _, host := range r.Hosts {
			name := "on-" + host.Name
			dev := upWithAPI(anna, name, "--on", host.Name)
			run, _ := anna.AwaitRunning(name, 1)
			for _, h := range r.Hosts {
				wantResponse(t, h.newUser(apiPort, dev.options.Token).call("GET /berth/v1/me", "", "X-Berth-Run", run.ID), "^401")
			}
			wantResponse(t, dev.call("GET /berth/v1/me", "", "Authorization", "Bearer "+anna.options.Token), "^401")
			for _, path := range []string{"/metrics", "/ui/session", "/ui/open", "/local/runs", "/w/default/berth/v1/keys"} {
				wantResponse(t, dev.call("GET "+path, ""), "^403")
			}

			ended := make(chan error)
			follow := func(line string) {
				_, err := dev.TryBerth(t.Context(), strings.Fields(line)...)
				ended <- err
			}
			go follow("run minute --gpus 1 -- sleep 60")
			time.Sleep(20 * time.Second)
			r.Kill(host)
			time.Sleep(5 * time.Second)
			host.Start()
			r.Must(<-ended)

			dev.do("run -d child-" + name + " -- sleep infinity")
			dev.AwaitRunning("child-"+name, 1)
			go follow("logs -f child-" + name)
			time.Sleep(5 * time.Second)
			anna.do("set " + name + " --api services")
			if start := time.Now(); <-ended == nil || time.Since(start) > 5*time.Second {
				t.Error("the stream outlives the permission")
			}
			dev.wantRefusals("ps", "can only call services")
			anna.do("set " + name + " --api jobs")
			go func() { dev.call("GET /berth/v1/instances/child-"+name+"/logs?follow=true", ""); ended <- nil }()
			time.Sleep(5 * time.Second)
			wantResponse(t, anna.do("stop "+name+" --wait"), "1 active job. To cancel: berth stop child-"+name)
			select {
			case <-ended:
			case <-time.After(time.Second):
				t.Fatal("the stream outlives the run")
			}
			wantResponse(t, anna.do("ps"), "(?-s)child-"+name+" .*RUNNING.* "+name)
		}
	})
}

func TestInsideSettings(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		host := r.Hosts[0]
		anna, bob := host.AddMember("anna"), host.AddMember("bob")
		dev := upWithAPI(anna, "dev", "-p", "80")
		for _, access := range []string{"web=members", "web=public", "web=bob", "port:80=public"} {
			anna.wantRefusals("set dev --access "+access, "visitors could", "up x --api jobs -p 80 --image "+Image+" --access "+access, "visitors could")
		}
		dev.putFile("berth.yaml", "api: jobs\ntasks: {nap: {command: [sleep, '600']}}")
		anna.wantRefusals("run nap -f "+dev.env.Path("berth.yaml"), "call services, submit jobs")
		anna.putFile("key", "sk-own-key")
		anna.do("secret set OPENAI_API_KEY --from-file key")
		for flag, want := range map[string]string{"--gpus=0": "^http://127.0.0.1:7180/models/v1 berth_run_", "--secret=OPENAI_API_KEY": "^ sk-own-key$",
			"--env=OPENAI_BASE_URL=https://x": "^https://x $", "--env=OPENAI_API_BASE=https://x": "^ $", "--api=none": "^ $"} {
			if !strings.HasPrefix(flag, "--api") {
				flag += " --api services"
			}
			anna.do("run eval --image " + Image + " " + flag + " -- sleep 1")
			run, _ := anna.LatestRun(t.Context(), "eval")
			wantResponse(t, host.Containers.Getenv(run.ID, "OPENAI_BASE_URL")+" "+host.Containers.Getenv(run.ID, "OPENAI_API_KEY"), want)
		}
		dev.do("run -d nap --trust --gang 2 --gpus 1")
		enter(dev, "nap-1", 1).wantRefusals("run -- true", "can only call services")

		submit(anna, "search", "--api=jobs", "--array=0-1", "--", "sleep", "600")
		enter(anna, "search_0", 1).do("run trial --sweep x=1,2 -- sleep {x}")
		trial, err := anna.Client().Instances.Get(t.Context(), "trial")
		r.Must(err)
		enter(anna, "search_1", 1).do("logs " + trial.ID) // the name belongs to the other task

		anna.do("stop dev --wait")
		host.do("transfer anna/dev --to bob")
		host.wantRefusals("set bob/dev --api jobs", "only bob")
		bob.do("start dev")
		if enter(bob, "dev", 1).options.Token != "" {
			t.Error("the transfer has kept the API access")
		}
	})
}

func TestInsideJobsKeepParentAwake(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		host := r.Hosts[0]
		dev := upWithAPI(host.User, "dev", "--gpus=1", "--idle-timeout=5m")
		var samples []gpu.Sample
		for _, uuid := range host.GPUs {
			samples = append(samples, gpu.Sample{UUID: uuid, At: time.Now(), Values: map[gpu.Quantity]float64{gpu.Utilization: 0}})
		}
		host.Driver.SetSamples(samples...)
		host.Containers.SetCores(host.Containers.Running()[0], 0)
		dev.do("run -d train --array 0-0 -- sleep 900")
		time.Sleep(14 * time.Minute)
		if inst, err := host.Client().Instances.Get(t.Context(), "dev"); err != nil || inst.Status != model.StatusRunning || len(inst.Warnings) > 0 {
			t.Fatalf("%+v, %v", inst, err)
		}
		time.Sleep(6 * time.Minute)
		wantResponse(t, host.do("ps -a"), "dev +root +STOPPED +idle")
	})
}

func TestInsideCallsSleepingService(t *testing.T) {
	tier.Gate(t)
	withModelServers(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, m *modelServers) {
		root, bob := m.Hosts[0].User, m.Hosts[0].AddMember("bob")
		upService(root, "qwen", "--api=jobs", "--on", m.Hosts[1].Name)
		upService(bob, "shared", "--access=web=members")
		upService(bob, "private")
		root.do("up nb -p 8000 --image " + Image + " -- serve")
		for i, level := range []string{"jobs", "services"} {
			awaitSleep(root, "qwen")
			submit(root, level, "--api", level, "--on", m.Hosts[i].Name, "--", "sleep", "200")
			job := enter(root, level, 1)
			basic := "Basic " + base64.StdEncoding.EncodeToString([]byte("user:"+job.options.Token))
			for _, echo := range []string{job.ask("qwen", ""), job.ask("shared", ""), job.call("PUT /w/default/services/qwen/x", "", "Authorization", basic)} {
				if wantResponse(t, echo, "^200"); strings.Contains(echo, "Authorization") || strings.Contains(echo, "X-Berth-Run") {
					t.Errorf("the service got a credential: %s", echo)
				}
			}
			wantResponse(t, job.ask("private", ""), "^404") // although its owner is an admin
			wantResponse(t, job.call("GET /services/nb/", ""), "^404")
			wantResponse(t, job.call("GET nb.localhost/services/nb/", ""), "^404")
			wantResponse(t, job.call("GET nb.localhost/", ""), "^403")
			wantResponse(t, job.call("GET /models/v1/models", "", "Authorization", "Bearer sk-own"), `^401.*"error":.*OPENAI_BASE_URL`)
		}

		enter(root, "qwen", 3).do("run -d batch -- sleep 480")
		time.Sleep(8 * time.Minute)
		root.AwaitRunning("qwen", 3)
		awaitSleep(root, "qwen")
	})
}

func TestInsideChildren(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")
		dev := upWithAPI(anna, "dev")
		dev.wantRefusals("run -d --access results=members -- true", "can't have shared results")
		dev.putFile(".gitignore", "data.csv")
		dev.putFile("data.csv", "1")
		wantResponse(t, dev.do("run -d work --api services -e HTTP_PROXY=http://proxy -e no_proxy=lab -- train "+dev.env.Path("train.py")),
			`Use relative paths.*ignored files: data.csv`)
		run, host := anna.AwaitRunning("work", 1)
		wantResponse(t, host.Containers.Getenv(run.ID, "no_proxy"), `^lab,localhost,127.0.0.1,`)

		anna.putFile("private", "1")
		anna.wantRefusals("cp private work:/workspace/", "use its ID", "run -d --api jobs --budget 5 --image "+Image+" -- true", "wouldn't cover")
		wantResponse(t, host.Inside(run.ID).call("GET /models/v1/models", ""), `^200`)
		anna.do("set dev --api none")
		wantResponse(t, host.Inside(run.ID).call("GET /models/v1/models", ""), `^401`)
	})
}

func TestInsideEachPartHasItsOwnJobNames(t *testing.T) {
	tier.Gate(t)
	for shape, parts := range map[string][]string{
		"--array 0-1":        {"train_0", "train_1"},
		"--gang 2":           {"train-0", "train-1"},
		"--array 0 --gang 2": {"train_0-0", "train_0-1"},
	} {
		t.Run(shape, func(t *testing.T) {
			Run(t, Config{Servers: 1, Programs: reportsScript}, func(t *testing.T, r *Rack) {
				anna := r.Hosts[0].AddMember("anna")
				anna.do("run -d train " + shape + " --api jobs --image " + Image + " -- sleep infinity")

				for _, part := range parts {
					inside := enter(anna, part, 1)
					inside.wantRefusals("get eval", "has no job named")
					inside.putFile("train.py", `{"model": "`+part+`"}`)
					inside.do("run -d eval -- python train.py")
					inside.do("wait eval")
					inside.do("run -d --like eval")
					inside.do("wait eval-2")
				}

				wantOwnResults := func(attempt int) {
					for _, part := range parts {
						inside := enter(anna, part, attempt)
						wantResponse(t, inside.do("job results eval -"), `"model": "`+part+`"`)
					}
				}
				wantOwnResults(1)
				anna.do("restart train")
				wantOwnResults(2)
			})
		})
	}
}

// Otherwise the first task would go on to run its jobs on the files of the second.
func TestInsideTaskCannotReplaceItsSiblingsImage(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")
		anna.do("run -d train --array 0-1 --api jobs --image " + Image + " -- sleep infinity")
		first := enter(anna, "train_0", 1)
		second := enter(anna, "train_1", 1)
		first.do("run prep -- sleep 1")
		second.do("run prep -- sleep 1")

		first.do("image save prep env")
		first.do("image save prep env")
		second.wantRefusals("image save prep env", "another task or rank")
		second.do("image save prep env-1")
	})
}
