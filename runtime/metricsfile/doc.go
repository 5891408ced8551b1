// Package metricsfile summarizes the metrics that a job writes, either to a metrics file (metrics.json) or to its
// training framework's logs. The files are untrusted, so time, memory and summary size are bounded regardless of their
// number and contents. See DESIGN.md.
package metricsfile
