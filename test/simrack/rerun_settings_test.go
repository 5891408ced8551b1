package simrack

import (
	"slices"
	"strings"
	"testing"

	modelprocess "berth/model/process" // this package has a type named process
)

// A rerun has the image that its original had, even if the name has moved on. Only --image gives it another.
func TestRerunKeepsItsImage(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")
		saveImage(anna, "env")
		submit(anna, "first", "--image=env", "--", "sleep", "600")
		first, _ := anna.AwaitRunning("first", 1)
		saveImage(anna, "env")
		submit(anna, "second", "--image=env", "--", "sleep", "600")
		second, _ := anna.AwaitRunning("second", 1)
		if first.Spec.ImageDigest == second.Spec.ImageDigest {
			t.Fatal("both versions of the image have the same digest")
		}

		anna.do("run -d same --like first")
		wantDigest(t, anna, "same", first.Spec.ImageDigest)
		anna.do("run -d newer --like first --image env")
		wantDigest(t, anna, "newer", second.Spec.ImageDigest)

		// Once no unfinished job uses the second version, the third replaces it for good.
		anna.do("stop second newer --wait")
		saveImage(anna, "env")
		settle()
		wantRefusal(t, anna, "berth run --like second --image env", "run", "-d", "--like", "second")
	})
}

// A sweep's settings are changed to retry its failed tasks. The tasks that had succeeded ran with the old ones.
func TestRerunOfATaskAfterItsSweepHasChanged(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")
		wantRerun := func(name, task, rate string, memoryMiB int64) {
			t.Helper()
			anna.do("run -d " + name + " --like " + task)
			run, err := anna.LatestRun(t.Context(), name)
			r.Must(err)
			hasRate := slices.Contains(run.Spec.Env, modelprocess.EnvVar{Name: "LR", Value: rate})
			if !hasRate || run.Resources.MemoryMiB != memoryMiB {
				t.Errorf("%s has %d MiB and %v, want %d MiB and LR=%s", name, run.Resources.MemoryMiB, run.Spec.Env, memoryMiB, rate)
			}
		}

		submit(anna, "grid", "-e", "LR=0.1", "--memory=64MiB", "--sweep=s=1,600", "--", "sleep", "{s}")
		anna.do("wait grid_0")
		anna.do("set grid --memory=128MiB")
		wantRerun("ended", "grid_0", "0.1", 64)

		// A running task has its own copy of the variables, but one that has ended doesn't.
		anna.do("set grid -e LR=0.01")
		wantRerun("running", "grid_1", "0.1", 64)
		wantRefusal(t, anna, "variables of grid were changed", "run", "-d", "--like", "grid_0")

		anna.do("stop grid --wait")
		anna.do("start grid")
		anna.AwaitRunning("grid_1", 2)
		anna.do("stop grid --wait")
		wantRerun("retried", "grid_1", "0.01", 128)
	})
}

// berth can't hide a token in a task's output once the sweep has another one.
func TestSharedTaskAfterItsSweepGetsANewToken(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")
		bob := r.Hosts[0].AddMember("bob")
		submit(anna, "grid", "-e", "HF_TOKEN=firstAAAA1111", "-e", "LR=0.1", "--access", "results=members",
			"--sweep=s=1,2", "--", "sleep", "{s}")
		anna.do("wait grid")
		anna.do("set grid -e LR=0.01")
		bob.do("logs anna/grid_0")

		anna.do("set grid -e HF_TOKEN=secondBBBB2222")
		wantRefusal(t, bob, "can't redact", "logs", "anna/grid_0")
		anna.do("logs grid_0")
	})
}

// berth get shows the variables of the latest run, so it must say if the next one gets others.
func TestGetShowsChangesSinceTheLastRun(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")
		submit(anna, "one", "-e", "LR=0.1", "--", "sleep", "1")
		submit(anna, "grid", "--gpus=1", "--sweep=s=1,2", "--", "sleep", "{s}")
		submit(anna, "gangs", "--gpus=1", "--gang=2", "--sweep=s=1,2", "--", "sleep", "{s}")
		submit(anna, "gang", "--gpus=1", "--gang=2", "--", "sleep", "1")
		anna.do("wait gangs")
		anna.do("wait gang")
		anna.do("up box --image " + Image)
		anna.do("stop box --wait")
		anna.do("wait one")
		anna.do("wait grid")
		for _, name := range []string{"one", "grid", "grid_0", "gang", "gangs_0", "box"} {
			if text := anna.Berth("get", name); strings.Contains(text, "At next start") {
				t.Errorf("nothing has changed, but berth get %s says:\n%s", name, text)
			}
		}

		anna.do("set one -e LR=9")
		anna.do("set grid -e LR=9")
		anna.Await(`At next start:\s+env LR\s`, "get", "one")
		anna.Await(`At next start:\s+env \(changed\)\s`, "get", "grid_0")
	})
}

// No registry has an image that was saved and then removed, so a job that used it would wait for it in vain.
func TestJobWithARemovedImageIsRefused(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")
		saveImage(anna, "env")
		submit(anna, "job", "--image=env", "--", "sleep", "1")
		anna.do("wait job")
		saveImage(anna, "env")
		anna.do("image rm env")
		settle()

		wantRefusal(t, anna, "no node has", "start", "job", "--yes")
		wantRefusal(t, anna, "no node has", "run", "-d", "--like", "job")
		anna.Await("Status: SUCCEEDED", "get", "job")
	})
}
