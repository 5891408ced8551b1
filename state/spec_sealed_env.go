package state

import (
	"iter"

	"berth/model"
	"berth/model/process"
)

// SealedVariablesVersion is the first cluster version that stores process.EnvVar.Sealed.
const SealedVariablesVersion = 2

// SealVariables replaces environments that have credentials in plaintext, because they were stored before
// SealedVariablesVersion. The state has no keys, so the leader seals the values.
//
// A container gets the same values as before, so nothing else changes and there is no event.
type SealVariables struct {
	Instances []SealedEnv `cbor:"1,keyasint,omitempty"`
	Runs      []SealedEnv `cbor:"2,keyasint,omitempty"`
	Templates []SealedEnv `cbor:"3,keyasint,omitempty"`
}

// SealedEnv is the new environment of one row.
type SealedEnv struct {
	ID string `cbor:"1,keyasint"` // a template's name
	// ModifyIndex is that of the row that the leader read. If the row has changed since, it's left alone.
	ModifyIndex uint64           `cbor:"2,keyasint"`
	Env         []process.EnvVar `cbor:"3,keyasint,omitempty"`
	// Overrides replaces the environment in an instance's Overrides.
	Overrides []process.EnvVar `cbor:"4,keyasint,omitempty"`
}

// SinceVersion implements gate.Versioned.
func (*SealVariables) SinceVersion() uint64 { return SealedVariablesVersion }

func (c *SealVariables) apply(t *entryTx) error {
	for _, sealed := range c.Instances {
		old := instances.Get(t, "id", sealed.ID)
		if old == nil || old.ModifyIndex != sealed.ModifyIndex {
			continue
		}

		inst := *old
		inst.Spec.Env = sealed.Env
		inst.ModifyIndex = t.index
		if old.Overrides != nil {
			inst.Overrides = new(*old.Overrides)
			inst.Overrides.Spec.Env = sealed.Overrides
		}
		instances.Put(t, &inst)
	}

	for _, sealed := range c.Runs {
		old := runs.Get(t, "id", sealed.ID)
		if old == nil || old.ModifyIndex != sealed.ModifyIndex {
			continue
		}

		run := *old
		run.Spec.Env = sealed.Env
		run.ModifyIndex = t.index
		runs.Put(t, &run)
	}

	for _, sealed := range c.Templates {
		old := templates.Get(t, "id", sealed.ID)
		if old == nil || old.ModifyIndex != sealed.ModifyIndex {
			continue
		}

		template := *old
		template.Env = sealed.Env
		template.ModifyIndex = t.index
		templates.Put(t, &template)
	}
	return nil
}

// StoredInstances returns every instance that has a row, in all workspaces.
func (v View) StoredInstances() iter.Seq[*model.Instance] { return instances.Scan(v.txn, "id") }

// addVariableKeys adds the IDs of the keys that environment variables in the state are sealed with to ids.
func (v View) addVariableKeys(ids map[string]bool) {
	add := func(env []process.EnvVar) {
		for _, variable := range env {
			if variable.Sealed != "" {
				ids[variable.SealingKey()] = true
			}
		}
	}

	for inst := range v.StoredInstances() {
		add(inst.Spec.Env)
		if inst.Overrides != nil {
			add(inst.Overrides.Spec.Env)
		}
	}
	for run := range v.AllRuns() {
		add(run.Spec.Env)
	}
	for template := range v.Templates("") {
		add(template.Env)
	}
}
