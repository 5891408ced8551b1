package model

// ResultsSize is how much a download of a job's results contains.
type ResultsSize struct {
	Bytes     int64 `json:"size_bytes"`
	IsAtLeast bool  `json:"at_least,omitempty" doc:"whether there are too many files to add them all up"`
}

// NotAJobError is the error for a request for the results or metrics of an instance that isn't a job.
func NotAJobError(name string) *Error {
	return Errorf(CodeConflict, "%s isn't a job, so it has no results or metrics", name).
		Advise("To download its files: `berth cp %s:PATH DIRECTORY`", name)
}
