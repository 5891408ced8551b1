package access

import (
	"testing"
	"time"

	"berth/api/apitest"
)

func TestSealerWithNewKey(t *testing.T) {
	cluster := apitest.NewCluster(t)
	with := func(ids ...string) sealer {
		cluster.SetKeys(ids...)
		return New(Config{}, API{Cluster: cluster, Now: time.Now}).sealer
	}
	before, during, after := with("k1"), with("k1", "k2"), with("k2")
	old, fresh := before.seal("p", 1), during.seal("p", 2)
	if !during.open("p", old, new(int)) || !after.open("p", fresh, new(int)) {
		t.Error("a cookie is invalid although its key is in the keyring")
	}
	if after.open("p", old, new(int)) || before.open("p", fresh, new(int)) {
		t.Error("a cookie is valid without its key")
	}
}
