package model

// Plan decides which limits a workspace may use (docs/internals/rules/admission.md).
type Plan string

// The plans, smallest first.
const (
	PlanBasic      Plan = "basic"
	PlanPro        Plan = "pro"
	PlanScale      Plan = "scale"
	PlanEnterprise Plan = "enterprise"
)

var planOrder = map[Plan]int{PlanBasic: 1, PlanPro: 2, PlanScale: 3, PlanEnterprise: 4}

// Validate checks the plan, which is the value of the given field.
func (p Plan) Validate(field string) error {
	if planOrder[p] == 0 {
		return InvalidField(field, "must be basic, pro, scale or enterprise (got %.40q)", p)
	}
	return nil
}

// Includes reports whether the plan has at least the features of the plan minimum.
func (p Plan) Includes(minimum Plan) bool { return planOrder[p] >= planOrder[minimum] }

// Limits returns the limits that the plan has for each workspace.
func (p Plan) Limits() LimitValues {
	switch p {
	case PlanBasic:
		return LimitValues{MonthlyRuns: new(int64(1_000)), MaxConcurrentRuns: new(int64(3))}
	case PlanPro:
		return LimitValues{MonthlyRuns: new(int64(50_000))}
	}
	return LimitValues{}
}
