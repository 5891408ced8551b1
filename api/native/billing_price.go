package native

import (
	"context"
	"slices"

	"berth/api"
	"berth/gpu"
	"berth/model"
	"berth/state"
)

type setPriceInput struct{ Body model.Price }

type priceInput struct {
	Resource string `path:"resource" enum:"gpu,cpu,memory"`
	GPUType  string `query:"gpu_type" doc:"GPU type the price applies to"`
	Node     string `query:"node" doc:"node ID or name; omit for the cluster-wide price"`
	api.ReadOptions
}

type removePriceInput struct {
	Resource string `query:"resource" required:"true" enum:"gpu,cpu,memory"`
	GPUType  string `query:"gpu_type" doc:"GPU type the price applies to"`
	Node     string `query:"node" doc:"node ID or name; omit for the cluster-wide price"`
}

func registerPrices(r *api.Router) {
	api.AddObject(r, "GET /prices", "list-prices", "List all prices", listPrices)
	api.AddObject(r, "GET /prices/{resource}", "get-price", "Get a price", getPrice)
	api.AddObject(r, "PUT /prices", "set-price",
		"Set a resource's hourly price. Applies to new runs, and to active runs for which the resource was free", setPrice)
	api.AddRoute(r, "DELETE /prices", "delete-price", "Remove a price", removePrice)
}

func listPrices(_ context.Context, v *api.View, _ *api.ReadOptions) (*model.PriceBook, error) {
	prices := append([]model.Price{}, v.Prices()...)
	return &model.PriceBook{
		Items:    prices,
		Unpriced: unpricedGPUTypes(v, prices),
		Unused:   unusedGPUTypes(v, prices),
	}, nil
}

func getPrice(_ context.Context, v *api.View, in *priceInput) (*model.Price, error) {
	want := model.Price{Resource: in.Resource, GPUType: in.GPUType, Node: nodeOfPrice(v, in.Node)}
	for _, p := range v.Prices() {
		if p.Resource == want.Resource && p.Node == want.Node && gpu.TypeKey(p.GPUType) == gpu.TypeKey(want.GPUType) {
			return &p, nil
		}
	}

	want.Node = in.Node // name the node the way the caller did
	return nil, model.Errorf(model.CodeNotFound, "no price set for %s", want.Label()).
		Advise("To list prices: `berth admin price ls`")
}

// nodeOfPrice returns the ID of the node that ref names. An empty ref stays empty, and selects the cluster-wide price.
// An unknown ref is returned as is, since a price can outlive its node.
func nodeOfPrice(v *api.View, ref string) string {
	if ref == "" {
		return ""
	}
	n, err := v.FindNode(ref)
	if err != nil {
		return ref
	}
	return n.ID
}

// unpricedGPUTypes returns the sorted types of the GPUs that have no price.
func unpricedGPUTypes(v *api.View, prices []model.Price) []string {
	types := []string{}
	for d := range v.Devices() {
		if !slices.ContainsFunc(prices, func(p model.Price) bool { return IsPriceOf(&p, d) }) {
			types = append(types, d.Type)
		}
	}
	slices.Sort(types)
	return slices.Compact(types)
}

// unusedGPUTypes returns the GPU types that have a price but match no GPU.
func unusedGPUTypes(v *api.View, prices []model.Price) []string {
	types := []string{}
	devices := slices.Collect(v.Devices())
	for _, p := range prices {
		if p.Resource == "gpu" && !slices.ContainsFunc(devices, func(d *gpu.Device) bool { return IsPriceOf(&p, d) }) {
			types = append(types, p.GPUType)
		}
	}
	return types
}

// IsPriceOf reports whether a price applies to a GPU.
func IsPriceOf(p *model.Price, d *gpu.Device) bool {
	onNode := p.Node == "" || p.Node == d.Node
	return p.Resource == "gpu" && onNode && (p.GPUType == "*" || gpu.Matches(p.GPUType, &d.Info))
}

func setPrice(ctx context.Context, v *api.View, in *setPriceInput) (*model.Price, error) {
	p := in.Body
	if p.Node != "" {
		n, err := v.FindNode(p.Node)
		if err != nil {
			return nil, AsInvalidField("node", err)
		}
		p.Node = n.ID
	}

	_, err := v.Propose(ctx, &state.SetPrice{Resource: p.Resource, GPUType: p.GPUType, Node: p.Node, Amount: p.Amount})
	return &p, err
}

func removePrice(ctx context.Context, v *api.View, in *removePriceInput) (*struct{}, error) {
	_, err := v.Propose(ctx, &state.RemovePrice{
		Resource: in.Resource,
		GPUType:  in.GPUType,
		Node:     nodeOfPrice(v, in.Node),
	})
	return nil, err
}
