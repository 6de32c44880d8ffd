# ClickHouse Keeper's protocol extensions (docs/getting-started/clickhouse.md).

##@ Full-length compatibility suites

.PHONY: compat-clickhouse
compat-clickhouse: test-programs ## test with ClickHouse's own client: request counts, handshakes, leader kills, scale, migration
	compat-tests/fetch.sh clickhouse
	OX_CLICKHOUSE=yes $(RUN_SUITES) --suite clickhouse $(ONLY)

.PHONY: differential-clickhouse
differential-clickhouse: export OX_CLICKHOUSE := yes
differential-clickhouse: differential ## run `make differential` with clickhouse.extensions=true
