package s3backup_test

import (
	"context"
	"log"

	"github.com/leatlog/leat/broker"
	_ "github.com/leatlog/leat/broker/s3backup"
)

func Example() {
	b, err := broker.Start(context.Background(), broker.Config{
		DataDir: "data",
		Backup:  broker.BackupSettings{URL: "s3://backups/shop"},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer b.Close()
}
