package api

import (
	"iter"
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// maxForecastAge is how long a queue forecast is reused while the state doesn't change.
const maxForecastAge = 5 * time.Second

// forecastInput is the state and time that a queue forecast starts from.
type forecastInput struct {
	view state.View
	at   time.Time
}

// ForecastQueue returns the queued runs with their expected start times, and advances v to the state that the forecast
// is based on.
//
// Forecasting is slow, but the Forecaster answers quickly when it's given the same state and time as in its previous
// call. Requests therefore share one forecastInput until it's older than maxForecastAge or its state is older than the
// request's view.
func (v *View) ForecastQueue(nameOf func(*model.Run) (name, owner string)) iter.Seq[*model.QueueRow] {
	if v.Forecaster == nil {
		return slices.Values([]*model.QueueRow{})
	}

	in := v.latestForecast.Load()
	stale := in == nil || in.view.Epoch().Less(v.Epoch()) || v.Now().Sub(in.at).Abs() > maxForecastAge
	if stale {
		in = &forecastInput{view: v.Service.Cluster.View(), at: v.Now()}
		v.latestForecast.Store(in)
	}

	v.View = in.view
	return v.Forecaster.Queue(in.view, in.at, nameOf)
}
