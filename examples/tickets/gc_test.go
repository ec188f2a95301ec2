package main

import "github.com/leatlog/leat/internal/testenv/slow"

func init() { slow.CollectLessOften() }
