package gpufaults

import (
	"fmt"
	"strings"
	"testing"

	"berth/api/client"
	"berth/gpu"
	"berth/model"
)

// failsOnFirstGPU is a program that fails at once on the first GPU of a host, as CUDA does with error 802.
var failsOnFirstGPU = []string{"sh",
	"-c", `case "$BERTH_GPU_UUIDS" in *` + uuid(0) + `*) echo "CUDA error 802: system not yet initialized"; exit 1;; esac; sleep 5`}

// TestProgramsFailOnOneGPU starts jobs of several people on a host with four GPUs. The driver shows no fault.
func TestProgramsFailOnOneGPU(t *testing.T) {
	c := newCluster(t, 1)
	c.control("gpus=4", "memory_used=3")
	people := map[string]*client.Client{}
	for _, user := range []string{"anna", "ben", "carla", "dora"} {
		_, err := c.client().Members("default").Create(t.Context(), model.AddMemberRequest{User: user, Role: model.RoleMember})
		c.must(err)
		key, err := c.client().CreateKey(t.Context(), model.CreateKeyRequest{Kind: model.KeyUser, User: user})
		c.must(err)
		people[user] = c.first().ClientWithKey(key.Secret)
	}
	const jobs = 14
	submit := func(prefix string, command []string) {
		_, err := c.client().PutTemplate(t.Context(), model.Template{Name: prefix,
			Spec: model.Spec{Image: "demo:latest", StopGrace: new(int64(1)), Command: command}, Kind: model.KindJob,
			PolicyRequest: model.PolicyRequest{RestartPolicy: model.RestartRequest{Mode: model.RestartOnFailure, MaxRestarts: new(2)}}})
		c.must(err)
		for i := range jobs {
			user := []string{"anna", "ben", "carla", "dora"}[i%4]
			_, err := people[user].Instances.Create(t.Context(),
				model.CreateInstanceRequest{Name: fmt.Sprintf("%s-%d", prefix, i), Template: model.TemplateChoice{Name: prefix},
					Resources: model.ResourceRequest{GPUCount: new(1), CPUMilli: new(int64(100)), MemoryMiB: new(int64(64)), StorageMiB: new(int64(64))}})
			c.must(err)
		}
	}
	ended := func(prefix string) string { // phases of the latest runs, with their numbers
		count := map[model.Phase]int{}
		for i := range jobs {
			run, err := c.client().Runs.Get(t.Context(), c.instance(fmt.Sprintf("%s-%d", prefix, i)).Run)
			c.must(err)
			count[run.Phase]++
		}
		return fmt.Sprint(count)
	}

	submit("broken", []string{"sh", "-c", "exit 1"})
	c.eventually(fmt.Sprint(map[model.Phase]int{model.PhaseFailed: jobs}), func() string { return ended("broken") })
	for uuid, d := range c.devices(c.first()) {
		if d.Problem() != (gpu.Fault{}) {
			t.Errorf("a broken program takes %s out: %+v", uuid, d.Problem())
		}
	}

	submit("good", failsOnFirstGPU)
	took := c.eventually(fmt.Sprint(map[model.Phase]int{model.PhaseSucceeded: jobs}), func() string { return ended("good") })
	c.Logf("all jobs have succeeded after %s", took)
	d, err := c.client().Devices.Get(t.Context(), uuid(0))
	c.must(err)
	if d.State != gpu.Unavailable || d.Reason != gpu.ReasonRunsFail {
		t.Errorf("GPU 0 is %s (%s)", d.State, d.Reason)
	}
	for _, command := range [][]string{{"status"}, {"events", "--object", uuid(0)}, {"admin", "device", "get", uuid(0)}} {
		if text := strings.Join(strings.Fields(c.berth(command...)), " "); !strings.Contains(text,
			gpu.RunsFailCause) {
			t.Errorf("berth %v:\n%s", command, text)
		}
	}
	c.berth("admin", "device", "clear", uuid(0))
	if d, err = c.client().Devices.Get(t.Context(), uuid(0)); err != nil || d.Reason != "" {
		t.Errorf("after the repair: %+v, %v", d, err)
	}
}

// TestHostWithoutContainerNetwork gives a host a bridge in the place of the containers' network. The host has the most
// free GPUs, but jobs start on the other host.
func TestHostWithoutContainerNetwork(t *testing.T) {
	c := newCluster(t, 2)
	other := c.rack.Hosts[1]
	c.must(other.Stop())
	for _, command := range []string{"ip link del berth0", "ip link add docker9 type bridge", "ip addr add 10.89.0.1/24 dev docker9", "ip link set docker9 up"} {
		if out, err := other.NetworkCommand(t.Context(), strings.Fields(command)...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", command, err, out)
		}
	}
	other.Options = append(other.Options, "--network-subnet=10.89.0.0/16") // or berthd would choose another subnet
	c.must(other.Start())
	node := func() string {
		n, err := c.client().Nodes.Get(t.Context(), other.Name)
		c.must(err)
		return fmt.Sprintf("%v %s", n.Reachable && n.Ready, n.Reason)
	}
	c.eventually("false network_failed", node)
	if text := strings.Join(strings.Fields(c.berth("admin", "node", "get", other.Name)), " "); !strings.Contains(text, "docker9") ||
		!strings.Contains(text, "Set network.subnet to an unused range") {
		t.Errorf("admin node get:\n%s", text)
	}
	for i := range 2 { // as many as the first host has GPUs
		name := fmt.Sprint("nb-", i)
		c.create(name)
		c.waitStatus(name, model.StatusRunning)
		if got := c.hostOf(name); got != c.first().Name {
			t.Errorf("%s runs on %s", name, got)
		}
	}
	c.create("later")
	if text := c.berth("get", "later"); !strings.Contains(text, " is not ready (network failed)") {
		t.Errorf("explain:\n%s", text)
	}
	if out, err := other.NetworkCommand(t.Context(), "ip", "link", "del", "docker9").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c.waitStatus("later", model.StatusRunning)
	if got := c.hostOf("later"); got != other.Name {
		t.Errorf("after the repair, the next run is on %s", got)
	}
}
