package model

import "encoding/json"

// WorkspaceLimits holds a workspace's limits and their ceilings. A ceiling is the highest value that the workspace's
// owners can set a limit to.
type WorkspaceLimits struct {
	LimitTable[*int64] `cbor:"7,keyasint,omitzero"`
	Ceilings           LimitValues `json:"ceilings,omitzero" cbor:"8,keyasint,omitzero" doc:"highest limits that workspace owners can set"`
	// Spending is set only in API responses.
	Spending *SpendingLimit `json:"spending_limit,omitempty" cbor:"-" readOnly:"true" doc:"spend counted against the spending limit"`
}

// SpendingLimit reports how much of a workspace's spending limit has been used, in micro-USD. Removing the limit and
// setting a new one increments Generation and restarts the count from 0.
type SpendingLimit struct {
	Amount     int64  `json:"amount_micro_usd"`
	Generation uint64 `json:"generation" doc:"incremented each time a spending limit is added (not when it's changed)"`
	Accrued    int64  `json:"accrued_micro_usd"`
	Reserved   int64  `json:"reserved_micro_usd"`
}

// WorkspaceDefaults holds the settings that a new workspace gets unless its request overrides them.
type WorkspaceDefaults struct {
	Plan               Plan `json:"plan,omitempty" cbor:"1,keyasint,omitempty" doc:"plan for new workspaces (default: scale)"`
	LimitTable[*int64] `cbor:"5,keyasint,omitzero"`
	Ceilings           LimitValues `json:"ceilings,omitzero" cbor:"6,keyasint,omitzero" doc:"highest limits that a new workspace's owners can set; an omitted ceiling equals the default limit"`
}

// WorkspaceLimitsChange changes limits and ceilings. The state machine checks it against the caller's permissions, the
// plan and the ceilings, as described in docs/internals/rules/admission.md.
type WorkspaceLimitsChange struct {
	LimitTable[Optional[int64]] `cbor:"1,keyasint,omitzero"`
	Ceilings                    CeilingChanges `json:"ceilings,omitzero" cbor:"2,keyasint,omitzero" doc:"highest limits that workspace owners can set; null removes all ceilings (cluster admins only)"`
}

// CeilingChanges changes a workspace's ceilings.
type CeilingChanges struct {
	LimitTable[Optional[int64]] `cbor:"1,keyasint,omitzero"`
}

// UnmarshalJSON reads an object of ceilings, or null to remove all ceilings.
func (c *CeilingChanges) UnmarshalJSON(b []byte) error {
	if string(b) != "null" {
		return json.Unmarshal(b, &c.LimitTable)
	}

	// Turn the null into an explicit null for each ceiling: an Optional that is Set but has no Value. The entries for
	// limits that can't have a ceiling stay unset.
	for _, l := range Limits {
		*LimitIn(&c.LimitTable, l) = Optional[int64]{Set: l.HasCeiling()}
	}
	return nil
}

// DefaultsChange changes the defaults for new workspaces.
type DefaultsChange struct {
	Plan                  *Plan `json:"plan,omitempty" cbor:"1,keyasint,omitempty" enum:"basic,pro,scale,enterprise"`
	WorkspaceLimitsChange `cbor:"2,keyasint,omitzero"`
}
