package report_test

import (
	"errors"
	"fmt"

	"github.com/leatlog/leat/stream/report"
)

// This function for stream.Config.OnError finds the record that an operator failed on.
func Example() {
	onError := func(err error) {
		if failed, ok := errors.AsType[*report.OperatorError](err); ok {
			fmt.Printf("%s failed on %s/%d, offset %d\n", failed.Operator, failed.Topic, failed.Partition, failed.Offset)
		}
	}

	// An app would make this call.
	onError(&report.OperatorError{Operator: "enrich", Topic: "orders", Partition: 3, Offset: 812, Err: errors.New("no such customer")})
	// Output: enrich failed on orders/3, offset 812
}
