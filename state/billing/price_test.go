package billing

import (
	"testing"

	"berth/gpu"
	"berth/model"
)

// The price of a node goes before the price of all nodes, and a longer GPU type before a
// shorter one.
func TestFindGPUPrice(t *testing.T) {
	s := newFakeState()
	d := &gpu.Device{Node: "n1", Info: gpu.Info{Type: "A100-SXM4-80GB"}}
	if _, hasPrice := FindGPUPrice(s, d); hasPrice || HasPrices(s) {
		t.Error("an empty price book has a price")
	}
	for i, p := range []model.Price{
		{Resource: "gpu", GPUType: "*"}, {Resource: "gpu", GPUType: "A100"}, {Resource: "gpu", GPUType: "A100-SXM4"},
		{Resource: "gpu", GPUType: "*", Node: "n1"}, {Resource: "gpu", GPUType: "a100", Node: "n1"},
	} {
		p.Amount = int64(i)
		Prices.Put(s, &p)
		if got, hasPrice := FindGPUPrice(s, d); got != p.Amount || !hasPrice {
			t.Errorf("with %+v: %d, %v", p, got, hasPrice)
		}
		if HasPrices(s) != (i > 0) {
			t.Errorf("a price of %d: HasPrices is %v", p.Amount, HasPrices(s))
		}
	}
}

// Every part of a rate is rounded down, and a rate has a maximum.
func TestQuote(t *testing.T) {
	s := newFakeState()
	for _, p := range []model.Price{{Resource: "gpu", GPUType: "*", Amount: 999}, {Resource: "cpu", Amount: 999}, {Resource: "memory", Amount: 1023}} {
		Prices.Put(s, &p)
	}
	var q Quote
	q.AddGPU(s, &gpu.Device{Info: gpu.Info{Type: "A100"}}, 500)
	q.AddHost(s, "n1", &model.Resources{CPUMilli: 2001, MemoryMiB: 1025})
	if want := int64(499 + 1998 + 1023); q.Rate != want || q.gpuMilli != 500 || q.gpuTypes != "A100" {
		t.Errorf("%+v, want a rate of %d", q, want)
	}
	q.Rate = model.MaxRate - 1
	q.AddHost(s, "n1", &model.Resources{CPUMilli: 2})
	if q.Rate != model.MaxRate {
		t.Errorf("rate %d, want the maximum %d", q.Rate, model.MaxRate)
	}
	q.AddHost(s, "n1", &model.Resources{CPUMilli: 2})
	if q.Rate != model.MaxRate {
		t.Errorf("rate %d, want the maximum %d", q.Rate, model.MaxRate)
	}
}

func TestLongestTypeHasThePrice(t *testing.T) {
	s := newFakeState()
	ModelPrices.Put(s, &model.ModelPrice{Model: "free"})
	if HasPrices(s) {
		t.Error("a price of 0 counts as a price")
	}
	for amount, name := range []string{"*", "A100", "A100-SXM4"} {
		Prices.Put(s, &model.Price{Resource: gpuResource, GPUType: name, Amount: int64(amount)})
	}
	if got, _ := FindGPUPrice(s, &gpu.Device{Info: gpu.Info{Type: "A100-SXM4-80GB"}}); got != 2 {
		t.Errorf("the GPU has the price %d", got)
	}
}
