package metrics

import (
	"testing"

	"berth/model"
)

func TestEndsOfLeases(t *testing.T) {
	for _, code := range []model.Code{model.CodeWorkspaceBudget, model.CodeUserBudget, model.CodeSpendingLimit} {
		if !isLeaseEnd(model.PhaseStopped, string(code)) || isLeaseEnd(model.PhaseFailed, string(code)) {
			t.Errorf("%s ends the lease of a stopped run only", code)
		}
	}
}
