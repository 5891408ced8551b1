package simrack

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/test/support/tier"
)

// Each host has 64 cores and 256 GiB of memory, of which 48 cores and 192 GiB belong to its GPUs.

func wantSize(t *testing.T, u *User, instance string, attempt int, cores, gib int64) {
	t.Helper()
	if run, _ := u.AwaitRunning(instance, attempt); run.Resources.CPUMilli != 1000*cores || run.Resources.MemoryMiB != 1024*gib {
		t.Errorf("run %d of %s has %+v, want %d cores and %d GiB", attempt, instance, run.Resources, cores, gib)
	}
}

func TestGPUsBringTheirPartOfTheHost(t *testing.T) {
	Run(t, Config{Servers: 1, GPUs: 4}, func(t *testing.T, r *Rack) {
		r.Hosts[0].Berth("admin", "price", "set", "gpu", "a100", "2")
		r.Hosts[0].Berth("admin", "price", "set", "cpu", "0.10")
		anna := r.Hosts[0].AddMember("anna")
		anna.Await(`Per GPU:? 12 CPUs, 48 GiB memory`, "admin", "node", "get", r.Hosts[0].Name)
		anna.Await(`24 CPUs, 96 GiB memory.*\$6.40/h`, "run", "plan", "--dry-run", "--image", Image, "--gpus", "2", "--", "true")

		anna.Berth("up", "-d", "box", "-t", "shell", "--image", Image)
		wantSize(t, anna, "box", 1, 1, 2)
		for i, step := range []struct {
			flags      string
			cores, gib int64
		}{{"--gpus 1", 12, 48}, {"--gpus 3 --cpus 5", 5, 144}, {"--gpus 2 --cpus auto", 24, 96}} {
			anna.Berth(strings.Fields("set box " + step.flags)...)
			anna.Berth("restart", "box")
			wantSize(t, anna, "box", i+2, step.cores, step.gib)
		}
		if text := anna.Berth("get", "box"); !strings.Contains(text, "$6.40/h") || strings.Contains(text, "→") {
			t.Errorf("want the announced price, and no change for the next start:\n%s", text)
		}

		text, _ := anna.TryBerth(t.Context(), "run", "ddp", "--dry-run", "--image", Image, "--gang", "2", "--gpus", "2", "--", "train")
		if !strings.Contains(text, "$12.80/h") {
			t.Errorf("want the price of both members of a gang that would wait: %s", text)
		}
		anna.Await(`up to \$12.80/h`, "run", "-d", "ddp", "--image", Image, "--gang", "2", "--gpus", "2", "--", "train")
		anna.Berth("stop", "box")
		wantSize(t, anna, "ddp-1", 1, 24, 96)
	})
}

func TestWorkWithoutGPUsBlocksNoGPU(t *testing.T) {
	Run(t, Config{Servers: 1, GPUs: 4}, func(t *testing.T, r *Rack) {
		guest, owner := r.Hosts[0].AddMember("guest"), r.Hosts[0].AddMember("owner")
		owner.Await("fits on", "run", "plan", "--dry-run", "--image", Image, "--gpus", "4", "--", "true")
		for _, flag := range []string{"--cpus=16.001", "--memory=65GiB", "--storage=1025GiB"} {
			if text, err := guest.TryBerth(t.Context(), "run", "-d", "huge", "--image", Image, flag, "--", "true"); err == nil ||
				!strings.Contains(text, "set aside for GPU runs") {
				t.Errorf("%s: %v, %s", flag, err, text)
			}
		}
		submit(guest, "first", "--cpus", "12", "--max-duration", "10m", "--", "work")
		guest.AwaitRunning("first", 1)
		submit(guest, "second", "--cpus", "16", "--", "work")
		guest.Await("4 CPUs free now", "get", "second")
		submit(guest, "small", "--", "work")
		guest.Await("reserved", "get", "small")

		submit(guest, "overtaker", "--gpus", "1", "--cpus", "16", "--", "work")
		guest.Await("reserved", "get", "overtaker")
		guest.Berth("stop", "overtaker")

		submit(owner, "train", "--gpus", "4", "--", "train")
		wantSize(t, owner, "train", 1, 48, 192)
		guest.Berth("stop", "first")
		guest.AwaitRunning("second", 1)
	})
}

// The guest takes all the storage that she can get without a GPU, and then borrows the GPUs.
func TestStorageStaysFreeForPromisedGPUs(t *testing.T) {
	tier.Gate(t)
	for _, promise := range []string{"workspace set owner --guaranteed-gpus 4", "admin reservation create 4 --for 4h -w owner"} {
		Run(t, Config{Servers: 1, GPUs: 4}, func(t *testing.T, r *Rack) {
			root, guest := r.Hosts[0].User, r.Hosts[0].AddMember("guest")
			for _, name := range []string{"a", "b", "c"} {
				guest.Berth("up", "-d", name, "-t", "shell", "--image", Image, "--storage", "1TiB")
				guest.AwaitRunning("a", 1)
			}
			submit(guest, "borrower", "--gpus", "4", "--storage", "500GiB", "--", "train")
			guest.AwaitRunning("borrower", 1)
			root.Berth("workspace", "create", "owner")
			root.Berth(strings.Fields(promise)...)
			submit(root, "train", "-w", "owner", "--gpus", "4", "--storage", "2TiB", waits, "--", "sleep", "1")
		})
	}
}

func TestLargeVolumeLeavesStorageForWorkWithoutGPUs(t *testing.T) {
	Run(t, Config{Servers: 1, GPUs: 4}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")
		submit(anna, "large", "--gpus", "1", "--storage", "2TiB", "--", "train")
		anna.AwaitRunning("large", 1)
		submit(anna, "prepare", "--storage", "512GiB", "--", "work")
		anna.AwaitRunning("prepare", 1)
		submit(anna, "more", "--", "work")
		anna.Await("waiting_for_storage", "get", "more", "-o", "json")
	})
}

// The setup has no GPU, so it can't have all the storage of its job.
func TestSetupOfAJobWithALargeVolume(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		file := filepath.Join(t.TempDir(), "berth.yaml")
		r.Must(os.WriteFile(file, []byte("setup: sleep 1\n"), 0o600))
		// The simulated shell never exits, so the command times out.
		text, _ := r.Hosts[0].TryBerth(t.Context(), "run", "-d", "train", "--image", Image, "-f", file, "--trust", "--gpus", "1", "--storage", "2TiB", "--", "train")
		if len(r.Hosts[0].Containers.Running()) != 1 {
			t.Errorf("the setup isn't running: %s", text)
		}
	})
}

// A run with GPUs may ask for more than their part. That takes no place from a restart.
func TestRestartBesideLargeRun(t *testing.T) {
	Run(t, Config{Servers: 1, GPUs: 4}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")
		anna.Berth("up", "-d", "box", "-t", "shell", "--image", Image, "--cpus", "8")
		anna.AwaitRunning("box", 1)
		submit(anna, "large", "--gpus", "1", "--cpus", "50", "--", "train")
		anna.AwaitRunning("large", 1)
		anna.Berth("set", "box", "--storage", "20GiB")
		anna.Berth("restart", "box")
		anna.AwaitRunning("box", 2)

		submit(anna, "next", "--gpus", "1", "--", "train")
		anna.Await("needs 12 CPUs, but \\S+ has 6 CPUs free.* berth set next --cpus 6", "get", "next")
	})
}

func TestReservationHoldsThePartOfItsGPUs(t *testing.T) {
	Run(t, Config{Servers: 1, GPUs: 4}, func(t *testing.T, r *Rack) {
		root, guest := r.Hosts[0].User, r.Hosts[0].AddMember("guest")
		root.Await("", "admin", "reservation", "create", "2", "--for", "4h")
		submit(guest, "prepare", "--cpus", "16", "--", "work")
		submit(guest, "train", "--gpus", "2", "--", "train")
		wantSize(t, guest, "prepare", 1, 16, 2)
		wantSize(t, guest, "train", 1, 24, 96)
		submit(root, "course", "--gpus", "2", "--", "train")
		wantSize(t, root, "course", 1, 24, 96)
	})
}

func TestWaitingForGPUsLeavesTheRestFree(t *testing.T) {
	Run(t, Config{Servers: 1, GPUs: 4}, func(t *testing.T, r *Rack) {
		anna, bob, carl := r.Hosts[0].AddMember("anna"), r.Hosts[0].AddMember("bob"), r.Hosts[0].AddMember("carl")
		submit(anna, "three", "--gpus", "3", "--", "train")
		anna.AwaitRunning("three", 1)
		submit(bob, "four", "--gpus", "4", "--cpus", "52", "--", "train")
		bob.Await("reserved for this run", "get", "four")
		submit(carl, "prepare", "--cpus", "12", "--", "work")
		carl.AwaitRunning("prepare", 1)
		submit(carl, "more", "--", "work")
		carl.Await("reserved", "get", "more")
	})
}

// One run of the guest has the cores, and another run has the memory.
func TestGuaranteedGPUGetsItsPartBack(t *testing.T) {
	Run(t, Config{Servers: 1, GPUs: 4}, func(t *testing.T, r *Rack) {
		root, guest := r.Hosts[0].User, r.Hosts[0].AddMember("guest")
		submit(guest, "cores", "--gpus", "1", "--cpus", "60", "--memory", "1GiB", "--", "train")
		submit(guest, "memory", "--gpus", "1", "--cpus", "1", "--memory", "250GiB", "--", "train")
		guest.AwaitRunning("memory", 1)
		root.Berth("workspace", "create", "owner")
		root.Berth("workspace", "set", "owner", "--guaranteed-gpus", "4")
		submit(root, "train", "-w", "owner", "--gpus", "1", waits, "--", "sleep", "1")
	})
}

func TestRemedyStaysWithinTheRest(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")
		submit(anna, "prepare", "--memory", "48GiB", "--", "work")
		run, host := anna.AwaitRunning("prepare", 1)
		host.Containers.OOMKill(run.ID)
		anna.Await("berth start prepare --memory 64GiB", "get", "prepare")
	})
}
