package state

import (
	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
)

// SetPrice is the command that sets the hourly price of a resource. Runs that are already on a node keep their rate,
// unless the resource was free (see PriceRuns).
type SetPrice model.Price

func (c *SetPrice) apply(t *entryTx) error {
	price := (*model.Price)(c)
	if err := price.Validate(); err != nil {
		return err
	}
	if c.Node != "" && nodes.Get(t, "id", c.Node) == nil {
		return model.InvalidField("node", "%.40q not found", c.Node)
	}

	billing.Prices.Put(t, price)
	t.addEvent(model.Event{
		Type:    "price.set",
		Object:  priceObject(price),
		Node:    price.Node,
		Message: "price for " + t.priceLabel(*price) + " set to " + words.ExactMoney(price.Amount) + " per hour",
	})
	return nil
}

// priceObject returns the name of a price in Event.Object. Unlike the price's label, it isn't prose, and can't change.
func priceObject(p *model.Price) string {
	name := p.Resource
	if p.GPUType != "" {
		name += " " + p.GPUType
	}
	if p.Node != "" {
		name += " on node " + p.Node
	}
	return name
}

// priceLabel returns p.Label() for use in messages, with the node's name in place of its ID.
func (t *entryTx) priceLabel(p model.Price) string {
	p.Node = nodeName(t, p.Node)
	return p.Label()
}

// RemovePrice deletes a price.
type RemovePrice struct {
	Resource string `cbor:"1,keyasint"`
	GPUType  string `cbor:"2,keyasint,omitempty"`
	Node     string `cbor:"3,keyasint,omitempty"` // node ID, or empty for the price that applies to all nodes
}

func (c *RemovePrice) apply(t *entryTx) error {
	old := billing.Prices.Get(t, "id", c.Resource, c.Node, gpu.TypeKey(c.GPUType))
	if old == nil {
		missing := model.Price{Resource: c.Resource, GPUType: c.GPUType, Node: c.Node}
		return model.Errorf(model.CodeNotFound, "no price set for %s", t.priceLabel(missing)).
			Advise("To list prices: `berth admin price ls`")
	}

	billing.Prices.Delete(t, old)
	t.addEvent(model.Event{
		Type:    "price.removed",
		Object:  priceObject(old),
		Node:    old.Node,
		Message: "price for " + t.priceLabel(*old) + " removed",
	})
	return nil
}

// Prices returns all prices, ordered by resource, node and GPU type.
func (v View) Prices() []model.Price { return valuesOf(billing.Prices.Scan(v, "id")) }

// ModelPrices returns the prices of language models, ordered by name.
func (v View) ModelPrices() []model.ModelPrice { return valuesOf(billing.ModelPrices.Scan(v, "id")) }

// SetModelPrice sets the price of a language model. The price applies to calls to the model that finish from now on.
// Programs outside the cluster make these calls and report them, so that the cost counts toward a workspace's budgets.
type SetModelPrice struct {
	Model  string `cbor:"1,keyasint"`
	Input  int64  `cbor:"2,keyasint,omitempty"` // micro-USD per million prompt tokens
	Output int64  `cbor:"3,keyasint,omitempty"` // micro-USD per million completion tokens
}

func (c *SetModelPrice) apply(t *entryTx) error {
	p := &model.ModelPrice{Model: c.Model, Input: c.Input, Output: c.Output}
	if err := p.Validate(); err != nil {
		return err
	}

	billing.ModelPrices.Put(t, p)
	t.addEvent(model.Event{
		Type:   "price.set",
		Object: p.Model,
		Message: "price for model " + p.Model + " set to " +
			words.ExactMoney(p.Input) + " (prompt) and " +
			words.ExactMoney(p.Output) + " (completion) per million tokens",
	})
	return nil
}

// RemoveModelPrice deletes the price of a language model.
type RemoveModelPrice struct {
	Model string `cbor:"1,keyasint"`
}

func (c *RemoveModelPrice) apply(t *entryTx) error {
	old := billing.ModelPrices.Get(t, "id", c.Model)
	if old == nil {
		return model.Errorf(model.CodeNotFound, "no price set for model %.40q", c.Model)
	}

	billing.ModelPrices.Delete(t, old)
	t.addEvent(model.Event{
		Type:    "price.removed",
		Object:  old.Model,
		Message: "price for model " + old.Model + " removed",
	})
	return nil
}
