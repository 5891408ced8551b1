package main

import (
	"testing"

	"berth/daemon/config"
	"berth/model"
	"berth/test/support/tier"
)

func TestWebhooksObeyTheDenyList(t *testing.T) {
	tier.Invariant(t)
	c := config.Default()
	c.Network.Deny, c.Network.Allow, c.Notify.Allow = []string{"9.9.9.0/24"}, []string{"9.9.9.1/32", "10.0.0.0/8"}, []string{"9.9.9.2"}
	prepared, err := prepareConfig(c, true)
	if err != nil {
		t.Fatal(err)
	}
	for host, allowed := range map[string]bool{
		"9.9.9.9": false, "[64:ff9b::909:909]": false, "10.0.0.1": false, "9.9.9.1": true, "9.9.9.2": true, "9.9.10.0": true,
	} {
		if _, err := prepared.server.Sender.Parse(model.NewSecret("https://" + host + "/hook")); (err == nil) != allowed {
			t.Errorf("a webhook at %s: %v", host, err)
		}
	}
}
