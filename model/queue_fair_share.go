package model

import "time"

// FairShare explains whose run is next in the queue, and why. Each user has a score that grows with their recent GPU
// use, and the lowest score goes first. The full rules are in docs/internals/scheduling.md.
type FairShare struct {
	At      time.Time       `json:"at"`
	Summary string          `json:"summary" doc:"one-sentence summary of whose run is next in the queue"`
	Rule    string          `json:"rule" doc:"description of how scores are computed"`
	Items   []FairShareUser `json:"items" doc:"users with queued runs, in queue order, followed by other recently active users, lowest score first"`
}

// FairShareUser is a user's fair share standing in one workspace. Usage is summed over all workspaces, and includes
// the service keys that the user sponsors (see Key.Sponsor).
type FairShareUser struct {
	Workspace     string `json:"workspace"`
	User          string `json:"user"`
	Position      int    `json:"position,omitempty" doc:"cluster queue position of the user's next run, starting at 1; omitted if the user has no queued runs"`
	NextInstance  string `json:"next_instance,omitempty" doc:"instance ID of the user's next run"`
	NextName      string `json:"next_name,omitempty" doc:"instance name of the user's next run"`
	Waiting       int    `json:"waiting" doc:"number of pending runs, including those blocked by a limit but not those waiting for other jobs"`
	RecentGPUMS   int64  `json:"recent_gpu_ms" doc:"recent GPU time, with older usage weighted less"`
	HeldGPUMilli  int64  `json:"held_gpu_milli" doc:"GPUs allocated to active runs, in thousandths"`
	CountsAsMilli int64  `json:"counts_as_gpu_milli,omitempty" doc:"allocated CPUs or memory expressed as an equivalent number of GPUs, in thousandths; omitted unless it exceeds held_gpu_milli"`
	ScoreMS       int64  `json:"score_ms" doc:"recent GPU time plus a charge for currently allocated resources; the lowest score goes first"`
	GroupScoreMS  int64  `json:"group_score_ms,omitempty" doc:"combined score of the user's fair share group, used to rank the group against other workspaces; omitted if equal to score_ms"`
	Why           string `json:"why,omitempty" doc:"reason for the queue position of the user's next run"`
}
