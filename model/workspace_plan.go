package model

// Plan is a workspace's tier. It determines which limits the workspace can set, and imposes some limits of its own. The
// rules are in docs/internals/rules/admission.md.
type Plan string

// The plans, smallest first.
const (
	PlanBasic      Plan = "basic"
	PlanPro        Plan = "pro"
	PlanScale      Plan = "scale"
	PlanEnterprise Plan = "enterprise"
)

// planOrder ranks the plans. Unknown plans, including the empty one, have rank 0.
var planOrder = map[Plan]int{PlanBasic: 1, PlanPro: 2, PlanScale: 3, PlanEnterprise: 4}

// Validate checks that p is a known plan. Errors are reported against field.
func (p Plan) Validate(field string) error {
	if planOrder[p] == 0 {
		return InvalidField(field, "must be basic, pro, scale or enterprise (got %.40q)", p)
	}
	return nil
}

// Includes reports whether p is the minimum plan or a higher one.
func (p Plan) Includes(minimum Plan) bool { return planOrder[p] >= planOrder[minimum] }

// Limits returns the limits that the plan imposes on every workspace that has it.
func (p Plan) Limits() LimitValues {
	switch p {
	case PlanBasic:
		return LimitValues{MonthlyRuns: new(int64(1_000)), MaxConcurrentRuns: new(int64(3))}
	case PlanPro:
		return LimitValues{MonthlyRuns: new(int64(50_000))}
	}
	return LimitValues{}
}
