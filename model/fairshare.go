package model

import "time"

// FairShare says whose turn is next in the queue, and why. docs/internals/scheduling.md has the rules.
type FairShare struct {
	At      time.Time       `json:"at"`
	Summary string          `json:"summary" doc:"whose turn is next, in one sentence"`
	Rule    string          `json:"rule" doc:"how scores are computed, in words"`
	Items   []FairShareUser `json:"items" doc:"users with runs in the queue, in the order of their turns; then other users with recent use, the lowest score first"`
}

// FairShareUser is the fair share of a user in one workspace. A member is confirmed if a cluster admin or the identity
// provider has given the member a role in the workspace. The use of a confirmed member is the sum over all workspaces in
// which the member is confirmed, or that the member has created.
type FairShareUser struct {
	Workspace     string `json:"workspace"`
	User          string `json:"user"`
	Position      int    `json:"position,omitempty" doc:"of the user's next run in the queue of the cluster, from 1; absent: no run of the user is in the queue"`
	NextInstance  string `json:"next_instance,omitempty" doc:"id of the instance of the next run"`
	NextName      string `json:"next_name,omitempty" doc:"name of the instance of the next run"`
	Waiting       int    `json:"waiting" doc:"number of pending runs, also those that a limit holds back; runs that wait for other jobs don't count"`
	RecentGPUMS   int64  `json:"recent_gpu_ms" doc:"GPU time; older time counts less"`
	HeldGPUMilli  int64  `json:"held_gpu_milli" doc:"thousandths of GPUs that active runs hold"`
	CountsAsMilli int64  `json:"counts_as_gpu_milli,omitempty" doc:"thousandths of GPUs that the held cores or memory count as; absent: not more than held_gpu_milli"`
	ScoreMS       int64  `json:"score_ms" doc:"recent GPU time, plus a GPU time for the held resources; the lowest score goes first"`
	GroupScoreMS  int64  `json:"group_score_ms,omitempty" doc:"score against other workspaces, if the user counts together with other users; absent: the same as score_ms"`
	Why           string `json:"why,omitempty" doc:"why the next run has its position"`
}
