package native

import (
	"cmp"
	"context"

	"berth/api"
	"berth/gpu"
	"berth/model"
	"berth/state"
)

// A card is the history of one physical GPU in all hosts: installations, faults and repairs. A device is a GPU or a MIG
// slice as a node has it now.

type listCardsInput struct {
	api.Paging
	Serial string `query:"serial" doc:"filter by board serial number"`
}

const seeCards = "view GPU history"

func registerCards(r *api.Router) {
	api.AddRoute(r, "GET /cards", "list-cards", "List the history of all current and former GPUs, sorted by UUID", listCards)
	api.AddObject(r, "GET /cards/{uuid}", "get-card", "Get the history of a current or former GPU", getCard)
}

func listCards(_ context.Context, v *api.View, in *listCardsInput) (*api.PageResponse[gpu.Card], error) {
	if err := v.RequireClusterAdmin(seeCards); err != nil {
		return nil, err
	}
	return api.Paginate(v, "cards", &in.Paging, state.Cards(v.View, in.Serial, v.Now()), func(c *gpu.Card) string { return c.UUID })
}

// getCard finds a card by its UUID, or by any name of one of its devices.
func getCard(_ context.Context, v *api.View, in *deviceInput) (*gpu.Card, error) {
	if err := v.RequireClusterAdmin(seeCards); err != nil {
		return nil, err
	}
	if card := state.CardOf(v.View, in.Ref, v.Now()); card != nil {
		return card, nil
	}
	d, err := in.Find(v)
	if err != nil && model.ErrorOf(err).Code == model.CodeNotFound {
		return nil, model.Errorf(model.CodeNotFound, "no history found for GPU %.80q", in.Ref).
			Advise("To list all current and former GPUs: `berth admin device cards`")
	} else if err != nil {
		return nil, err
	}
	if card := state.CardOf(v.View, cmp.Or(d.Parent, d.UUID), v.Now()); card != nil {
		return card, nil
	}
	node := v.Node(d.Node).Name
	return nil, model.Errorf(model.CodeNotFound, "%s has no history because a cluster admin hasn't accepted the new hardware yet", d.NameOn(node)).
		Advise("To see pending hardware: `berth admin node get %s`", node)
}
