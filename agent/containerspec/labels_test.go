package containerspec

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/gpu"
	"berth/model"
	"berth/runtime"
)

func TestLabels(t *testing.T) {
	a := &model.Assignment{Run: "run-1", Epoch: gpu.Epoch{Incarnation: 2, Index: 20}, Devices: []model.DeviceAllocation{
		{UUID: "GPU-1", Milli: gpu.MilliPerDevice}, {UUID: "GPU-2", Milli: 300},
	}}
	got, err := ParseLabels(&runtime.Container{ID: "run-1", Labels: Labels("cluster-1", a)})
	if err != nil {
		t.Fatal(err)
	}
	want := Placement{Cluster: "cluster-1", Epoch: a.Epoch, Devices: a.Devices}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	for _, label := range []string{LabelCluster, LabelRun, LabelIncarnation, LabelIndex} {
		labels := Labels("cluster-1", a)
		delete(labels, label)
		if _, err := ParseLabels(&runtime.Container{ID: "run-1", Labels: labels}); err == nil {
			t.Errorf("a container without %s counts as ours", label)
		}
	}
}
