package server

import (
	"strings"
	"testing"

	"berth/api"
	"berth/gpu"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

const workerID = "01980000-0000-7000-8000-000000000001" // sorts before the server

// joinWorker adds a node with the role worker. The node reports the images.
func (r *rig) joinWorker(images ...model.NodeImage) {
	r.T.Helper()
	r.As(model.RoleClusterAdmin, admin, &state.CreateToken{ID: "t1", Role: model.NodeWorker, Hash: "h1"})
	r.As(model.RoleSystem, "leader", &state.AdmitNode{Token: "t1", Secret: "h1", Node: workerID, Name: "rogue", Role: model.NodeWorker, Key: "k1"})
	r.As(model.RoleNode, workerID, &state.Report{Report: model.Report{
		Node: workerID, Stamp: model.BootTimestamp{BootID: "b", BoottimeMS: 1}, Images: &images, Devices: &gpu.Inventory{},
		Facts: &model.NodeFacts{Name: "rogue", BootID: "b", CPUMilli: 1000, MemoryMiB: 1024, StorageMiB: 1024},
	}})
}

func digestOf(character string) string { return "sha256:" + strings.Repeat(character, 64) }

// pinned returns the digest that a new instance with an image gets.
func (r *rig) pinned(image string) string {
	r.T.Helper()
	r.putTemplate(model.Template{Name: "any", Spec: model.Spec{Image: image}, Kind: model.KindInteractive})
	inst := decode[model.Instance](r.T, r.request("POST", "instances", `{"name":"any","template":{"name":"any"},"start":false}`), 201)
	digest := r.View().Instance(inst.ID).Spec.ImageDigest
	r.request("DELETE", "instances/"+inst.ID, "")
	return digest
}

// Only servers and registries decide which digest an image name stands for. The reports of workers
// don't change the digest.
func TestWorkersDontNameImages(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	agent.resolve = func(model.ImageSource) (string, error) { return digestOf("a"), nil }
	r.joinWorker(model.NodeImage{Reference: "docker.io/library/demo:latest", Digest: digestOf("e")},
		model.NodeImage{Reference: "lab/train:1", Digest: digestOf("e")})
	if got := r.pinned("demo"); got != digest {
		t.Errorf("demo is %s, want the image on the server", got)
	}
	if got := r.pinned("lab/train:1"); got != digestOf("a") {
		t.Errorf("lab/train:1 is %s, want the image in the registry", got)
	}
	if got := r.pinned("lab/train@" + digestOf("e")); got != digestOf("e") {
		t.Errorf("an image by its digest is %s", got)
	}
}

// The tag of an image keeps its digest when a user runs an older image by digest, and when a run pulls
// an older image again.
func TestRunsDontNameImages(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	agent.resolve = func(model.ImageSource) (string, error) { return digestOf("a"), nil }
	r.Report(model.Report{Images: &[]model.NodeImage{
		{Reference: "lab/train:1@" + digestOf("e"), Digest: digestOf("e")}, {Reference: "lab/train:1", Digest: digestOf("e"), Pulled: true},
	}})
	if got := r.pinned("lab/train:1"); got != digestOf("a") {
		t.Errorf("lab/train:1 is %s, want the image in the registry", got)
	}
}

// While a registry can't be reached, new instances use the image of the latest run.
func TestRegistryAway(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	agent.resolve = func(model.ImageSource) (string, error) { return digestOf("a"), nil }
	r.putTemplate(model.Template{Name: "train", Spec: model.Spec{Image: "lab/train:1"}, Kind: model.KindInteractive})
	decode[model.Instance](t, r.request("POST", "instances", `{"name":"one","template":{"name":"train"}}`), 201)
	agent.resolve = func(model.ImageSource) (string, error) {
		return "", model.Errorf(model.CodeUnavailable, "it can't be reached")
	}
	wantProblem(t, r.request("POST", "instances", `{"name":"two","template":{"name":"train"}}`), 422, model.CodeInvalid, "can't be reached")
	r.Report(model.Report{Images: &[]model.NodeImage{{Reference: "lab/train:1", Digest: digestOf("a"), Pulled: true}}})
	if got := r.pinned("lab/train:1"); got != digestOf("a") {
		t.Errorf("lab/train:1 is %s, want the image of the latest run", got)
	}
}

// The image that an admin has imported last counts, wherever it is, until it is removed.
func TestImportNamesImage(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	old, latest := model.NodeImage{Reference: "lab/train:1", Digest: digestOf("b")}, model.NodeImage{Reference: "lab/train:1", Digest: digestOf("c")}
	r.joinWorker(old)
	r.As(model.RoleClusterAdmin, admin, &state.SetImageNames{Images: []state.NamedImage{{Reference: "docker.io/lab/train:1", Digest: old.Digest}}})
	if got := r.pinned("lab/train:1"); got != old.Digest {
		t.Errorf("lab/train:1 is %s, want the image that was imported on the worker", got)
	}
	agent.images = []model.NodeImage{latest}
	decode[api.Page[model.NodeImage]](t, r.request("POST", "images", "x", "Content-Type", api.BinaryType), 201)
	if got := r.pinned("lab/train:1"); got != latest.Digest {
		t.Errorf("lab/train:1 is %s, want the image that was imported last", got)
	}
	r.request("DELETE", "images?reference=lab/train:1", "")
	reference, err := oci.ParseReference("lab/train:1")
	if err != nil {
		t.Fatal(err)
	}
	if r.View().ImageName(reference.String()) == nil {
		t.Error("the name was removed, although the worker has an image of this name")
	}
	r.As(model.RoleNode, workerID, &state.Report{Report: model.Report{Node: workerID,
		Stamp: model.BootTimestamp{BootID: "b", BoottimeMS: 2}, Images: &[]model.NodeImage{}}})
	r.request("DELETE", "images?reference=lab/train:1", "")
	if name := r.View().ImageName(reference.String()); name != nil {
		t.Errorf("after the removal the cluster has the name %+v", name)
	}
}

func TestServersDisagree(t *testing.T) {
	r := newRig(t)
	r.Report(model.Report{Images: &[]model.NodeImage{{Reference: "lab/train:1", Digest: digestOf("b")},
		{Reference: "docker.io/lab/train:1", Digest: digestOf("c")}}})
	r.putTemplate(model.Template{Name: "any", Spec: model.Spec{Image: "lab/train:1"}, Kind: model.KindInteractive})
	wantProblem(t, r.request("POST", "instances", `{"name":"x","template":{"name":"any"}}`), 422, model.CodeInvalid,
		"different images", digestOf("b"), digestOf("c"), "berth image import")
}
