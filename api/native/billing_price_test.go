package native_test

import (
	"testing"

	"berth/api/native"
	"berth/gpu"
	"berth/model"
)

func TestPriceOfAGPU(t *testing.T) {
	d := &gpu.Device{Node: "n1", Info: gpu.Info{Type: "A100"}}
	for p, want := range map[*model.Price]bool{
		{Resource: "gpu", GPUType: "*"}: true, {Resource: "gpu", GPUType: "A100", Node: "n1"}: true,
		{Resource: "cpu", GPUType: "*"}: false, {Resource: "gpu", GPUType: "*", Node: "n2"}: false, {Resource: "gpu", GPUType: "H100"}: false,
	} {
		if got := native.IsPriceOf(p, d); got != want {
			t.Errorf("%+v: %t", p, got)
		}
	}
}
