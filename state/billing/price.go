package billing

import (
	"strings"

	"berth/gpu"
	"berth/model"
	"berth/state/memdb"
)

// Prices holds the hourly prices of GPUs, CPU cores and memory, in micro-USD. A price with an empty Node is
// cluster-wide.
var Prices = memdb.NewTable("prices", func(p *model.Price) []byte {
	return memdb.Key(p.Resource, p.Node, gpu.TypeKey(p.GPUType))
})

// ModelPrices holds the prices of language models, keyed by name.
var ModelPrices = memdb.NewTable("model_prices", func(p *model.ModelPrice) []byte { return memdb.Key(p.Model) })

// The resources that have prices.
const (
	gpuResource    = "gpu"
	cpuResource    = "cpu"
	memoryResource = "memory"
)

const (
	anyGPUType  = "*" // the GPU type of a price that matches every GPU
	clusterWide = ""  // the node of a price that applies on every node
)

// HasPrices reports whether anything has a price above zero.
func HasPrices(in memdb.Reader) bool {
	paidResource := func(p *model.Price) bool { return p.Amount > 0 }
	paidModel := func(p *model.ModelPrice) bool { return p.Input+p.Output > 0 }
	return memdb.Count(Prices.Scan(in, "id"), paidResource) > 0 ||
		memdb.Count(ModelPrices.Scan(in, "id"), paidModel) > 0
}

// findPrice returns the hourly price of a core or a GiB of memory on a node. A price for that node overrides the
// cluster-wide one.
func findPrice(in memdb.Reader, resource, node string) int64 {
	if p := Prices.Get(in, "id", resource, node, "" /* GPU type */); p != nil {
		return p.Amount
	}
	if p := Prices.Get(in, "id", resource, clusterWide, "" /* GPU type */); p != nil {
		return p.Amount
	}
	return 0
}

// FindGPUPrice returns a device's hourly price, in micro-USD. Prices for its node override cluster-wide ones. Within
// each of those groups, the most specific price wins, which is the one with the longest matching GPU type.
func FindGPUPrice(in memdb.Reader, d *gpu.Device) (amount int64, hasPrice bool) {
	for _, node := range []string{d.Node, clusterWide} {
		longest := 0
		for p := range Prices.Scan(in, "id", gpuResource, node) {
			length := 0 // anyGPUType is the least specific match
			if p.GPUType != anyGPUType {
				if !gpu.Matches(p.GPUType, &d.Info) {
					continue
				}
				length = len(gpu.TypeKey(p.GPUType))
			}

			if !hasPrice || length > longest {
				hasPrice = true
				longest = length
				amount = p.Amount
			}
		}

		if hasPrice {
			return amount, true
		}
	}
	return 0, false
}

// Quote is the price of a run on a particular node and devices. The zero value is for a run that has no node yet.
type Quote struct {
	Rate int64 // in micro-USD per hour

	// A gang is a job whose containers (ranks) start together. Each rank is a run with its own quote.
	OtherRanksRate  int64 // combined rate of the ranks that will be placed after this run
	IsGangOnOneNode bool

	UnpricedType string // one of the run's GPU types that has no price, if any

	// The remaining exported fields are options for CheckBudgets.
	Job                string     // ID of the job whose budget also applies, if any
	Run                *model.Run // the pending run; if nil, the budgets needn't be able to pay for its whole length
	IgnoresCommitments bool       // treats the money that budgets set aside for active jobs as available

	gpuTypes string // the distinct types, joined with "+"
	gpuMilli int64  // in thousandths of a GPU
}

// AddGPU adds the price of milli thousandths of a device.
func (q *Quote) AddGPU(prices memdb.Reader, d *gpu.Device, milli int64) {
	amount, hasPrice := FindGPUPrice(prices, d)
	if !hasPrice && q.UnpricedType == "" {
		q.UnpricedType = d.Type
	}

	q.Rate += amount * milli / gpu.MilliPerDevice
	q.gpuMilli += milli

	// Add the device's type to the "+"-separated list, unless it's already there.
	listed := strings.Contains("+"+q.gpuTypes+"+", "+"+d.Type+"+")
	if !listed {
		q.gpuTypes = strings.TrimPrefix(q.gpuTypes+"+"+d.Type, "+")
	}
}

// AddHost adds the price of a run's CPU and memory on a node, each rounded down. Call it after adding all GPUs, because
// it also caps the total at model.MaxRate.
func (q *Quote) AddHost(prices memdb.Reader, node string, r *model.Resources) {
	const (
		milliPerCore = 1000
		mibPerGiB    = 1024
	)
	q.Rate += prorate(findPrice(prices, cpuResource, node), r.CPUMilli, milliPerCore)
	q.Rate += prorate(findPrice(prices, memoryResource, node), r.MemoryMiB, mibPerGiB)
	q.Rate = min(q.Rate, model.MaxRate)
}

// prorate returns ⌊amount × n / unit⌋. It divides first to avoid overflow, which is enough because amount is at most
// model.MaxRate and n is bounded by the size of a node.
func prorate(amount, n, unit int64) int64 { return amount/unit*n + amount%unit*n/unit }
