package main

import (
	"time"

	"github.com/leatlog/leat/topology/sketch"
)

// Request is a request that the server has answered.
type Request struct {
	Status   int           `json:"status"`
	Duration time.Duration `json:"duration_ns"`
}

// Stats summarizes one minute of requests to a route.
type Stats struct {
	Requests  int              `json:"requests"`
	Errors    int              `json:"errors"`
	Durations sketch.Quantiles `json:"durations"`
}

// row is one route's stats for one minute, as shown on the page and stored in the database.
type row struct {
	Minute   time.Time `json:"minute" db:",key"`
	Route    string    `json:"route" db:",key"`
	Requests int       `json:"requests"`
	Errors   int       `json:"errors"`
	P99      float64   `json:"p99_ms" db:"p99_ms"`
}
