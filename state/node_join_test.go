package state

import (
	"fmt"
	"strings"
	"testing"

	"berth/model"
)

func TestLimitsOfJoiningHosts(t *testing.T) {
	tx := scratch(t)()
	for name, c := range map[string]struct {
		field       func(*AdmitNode) *string
		least, most int
	}{
		"node":    {func(c *AdmitNode) *string { return &c.Node }, 1, model.MaxNodeID},
		"key":     {func(c *AdmitNode) *string { return &c.Key }, 1, model.MaxNodeID},
		"address": {func(c *AdmitNode) *string { return &c.Address }, 0, model.MaxName},
		"from":    {func(c *AdmitNode) *string { return &c.From }, 0, model.MaxName},
	} {
		for _, n := range []int{0, 1, c.most, c.most + 1} {
			join := &AdmitNode{Node: "n2", Name: "host", Key: "k", Role: model.NodeWorker}
			*c.field(join) = strings.Repeat("x", n)
			expectEqual(t, fmt.Sprint(name, " of ", n), checkJoiningNode(tx, join, nil) == nil, n >= c.least && n <= c.most)
		}
	}
	expectEqual(t, "token for a second", (&CreateToken{ID: "t", Role: model.NodeWorker, Hash: "h", TTLSeconds: 1}).apply(tx), nil)
	changeRow(tx, tokens, "t", func(j *model.JoinToken) { j.Hash = "" })
	_, err := findJoinToken(tx, &AdmitNode{Token: "t", Role: model.NodeWorker}, tx.at)
	expectEqual(t, "empty secret", model.CodeOf(err), model.CodeDenied)
}
