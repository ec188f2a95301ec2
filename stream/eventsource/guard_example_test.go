package eventsource_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
)

func ExampleEntity_Removed() {
	// The first version of the program also recorded the field Fax.
	type Opened struct{ Owner string }
	accounts := eventsource.New[string]("accounts").
		Event(func(_ string, e Opened) string { return e.Owner }).
		Removed[Opened]("Fax")

	for _, data := range []string{`{"Owner":"Ann","Fax":"555"}`, `{"Name":"Ann"}`} {
		e, err := accounts.Events().Value.Decode([]byte(`{"version":1,"key":"1001","type":"Opened","data":` + data + `}`))
		fmt.Println(e.Data, err)
	}
	// Output:
	// {Ann} <nil>
	// <nil> only a newer version of this program can read the record: event 1 of key "1001": decode Opened: it has the unknown field "Name"
}

// This example copies an entity's events to another cluster.
func ExampleEntity_Import() {
	ctx := context.Background()
	accounts := newAccounts(Account.Deposited)
	file, err := os.Create("accounts.jsonl")
	if err != nil {
		log.Fatal(err)
	}
	defer file.Close()
	if _, err := accounts.Export(ctx, stream.Config{Bootstrap: []string{"old:9092"}}, file); err != nil {
		log.Fatal(err)
	}
	added, err := accounts.Import(ctx, stream.Config{Bootstrap: []string{"new:9092"}}, file)
	fmt.Println(added, err)
}
