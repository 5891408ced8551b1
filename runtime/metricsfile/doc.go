// Package metricsfile summarizes the metrics that a job writes, either to a metrics file (metrics.json) or to its
// training framework's logs. The files are untrusted, so time, memory and summary size are bounded regardless of their
// number and contents. See DESIGN.md.
//
// The package uses these terms:
//
//   - An attempt is one execution of a job. Each restart begins another.
//   - A source is the place that a log was written to, such as "logs/validation".
//   - A run is one training, as in TensorBoard. A source has several if the job trains several times.
//   - A track is one metric of one run in one source. It's superseded if a later run has logged that metric too.
//   - An axis key is a name, such as "step", whose value measures progress and serves as the x axis of curves.
//   - A headline metric is one that runs are likely to be compared by, such as "val_loss".
package metricsfile
