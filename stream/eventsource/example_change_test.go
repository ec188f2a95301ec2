package eventsource_test

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/stream/eventsource"
)

func ExampleRecorded() {
	type Activity struct {
		Last time.Time
		User string
	}
	accounts := eventsource.New[Activity]("accounts").
		Event(func(_ Activity, e eventsource.Recorded[Deposited]) Activity {
			return Activity{Last: e.Time, User: e.Metadata["user"]}
		})

	var t failures // use your *testing.T
	fmt.Println(eventsource.Given(&t, accounts, eventsource.Recorded[Deposited]{
		Time: time.Date(2026, 5, 4, 9, 30, 0, 0, time.UTC), Metadata: eventsource.Metadata{"user": "ann"}, Data: Deposited{10},
	}).State())
	// Output: {2026-05-04 09:30:00 +0000 UTC ann}
}

func ExampleEntity_Upgrade_split() {
	type Opened struct{ Owner string }
	type OpenedWithDeposit struct {
		Owner  string
		Amount int64
	}
	accounts := eventsource.New[int64]("accounts").
		Event(func(int64, Opened) int64 { return 0 }).
		Event(func(balance int64, e Deposited) int64 { return balance + e.Amount })

	accounts.Upgrade(func(old OpenedWithDeposit) Opened { return Opened{old.Owner} }).
		Upgrade(func(old OpenedWithDeposit) Deposited { return Deposited{old.Amount} })

	stored := `{"version":1,"key":"1001","type":"OpenedWithDeposit","data":{"Owner":"Ann","Amount":10}}`
	records, err := accounts.Events().DecodeAll([]byte("1001"), []byte(stored), time.Now(), nil)
	if err != nil {
		panic(err)
	}
	for _, r := range records {
		fmt.Println("version", r.Value.Version, "part", r.Value.Part, r.Value.Type, r.Value.Data)
	}
	// Output:
	// version 1 part 1 Opened {Ann}
	// version 1 part 2 Deposited {10}
}

func ExampleEntity_EventsOf() {
	accounts := eventsource.New[int64]("accounts").Event(func(sum int64, e Deposited) int64 { return sum + e.Amount })

	deposits := accounts.EventsOf(Deposited{})

	for _, stored := range []string{
		`{"version":1,"key":"1001","type":"Deposited","data":{"Amount":10}}`,
		`{"version":2,"key":"1001","type":"Renamed","data":{"Owner":"Ann"}}`,
	} {
		records, err := deposits.DecodeAll([]byte("1001"), []byte(stored), time.Now(), nil)
		fmt.Println(len(records), err)
	}
	// Output:
	// 1 <nil>
	// 0 <nil>
}
