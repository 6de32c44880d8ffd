.PHONY: compat-kerberos
compat-kerberos: quick ## Kerberos in full: clients on ours and on Apache, a mixed ensemble, Hadoop and HBase
	compat-tests/fetch.sh kerberos
	OX_KERBEROS=full cargo test --locked -p compat-tests --test kerberos 2>&1 | tee $(RESULTS)
	@compat-tests/summary.sh $(RESULTS)
