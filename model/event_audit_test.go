package model

import (
	"testing"
	"time"
)

// TestAuditChain checks that each change of a record or of the order of records is detected.
func TestAuditChain(t *testing.T) {
	make := func() []AuditRecord {
		records, before := []AuditRecord{}, ""
		for n := range uint64(4) {
			r := AuditRecord{Number: n + 1, Index: 10 * n, At: time.UnixMicro(5).UTC(), Actor: "anna", Key: "k", Role: RoleOwner, Action: "a", Target: "t",
				Workspace: "w", Result: "ok", RequestID: "q"}
			r.Hash = r.ChainHash(before)
			before = r.Hash
			records = append(records, r)
		}
		return records
	}
	cases := map[string]func([]AuditRecord) []AuditRecord{
		"actor":       func(r []AuditRecord) []AuditRecord { r[1].Actor = "bob"; return r },
		"first":       func(r []AuditRecord) []AuditRecord { r[0].Result = "denied"; return r },
		"last":        func(r []AuditRecord) []AuditRecord { r[3].At = r[3].At.Add(time.Second); return r },
		"moved words": func(r []AuditRecord) []AuditRecord { r[2].Actor, r[2].Key = "ann", "ak"; return r },
		"left out":    func(r []AuditRecord) []AuditRecord { return append(r[:1], r[2:]...) },
		"swapped":     func(r []AuditRecord) []AuditRecord { r[1], r[2] = r[2], r[1]; return r },
		"sum again": func(r []AuditRecord) []AuditRecord {
			r[1].Actor = "bob"
			r[1].Hash = r[1].ChainHash(r[0].Hash)
			return r
		},
	}
	check := func(records []AuditRecord) (err error) {
		var chain AuditVerifier
		for i := range records {
			if err == nil {
				err = chain.Verify(&records[i])
			}
		}
		return err
	}
	if err := check(make()); err != nil {
		t.Error(err)
	}
	for name, change := range cases {
		if check(change(make())) == nil {
			t.Errorf("%s: not found", name)
		}
	}
}
