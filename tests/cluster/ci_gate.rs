//! The built-in gate, on a sound cluster and on the two kinds of mistake that it exists to find.

mod alone {
    use crate::support::{Output, ticketcd};

    fn gate(flags: &[&str]) -> Output {
        let directory = tempfile::tempdir().unwrap();
        ticketcd(&["run", "ci-gate", "--out"]).arg(directory.path()).args(flags).run()
    }

    #[test]
    fn an_unsafe_shop_and_a_slow_failover_fail_it() {
        gate(&["--strategy", "naive"]).expect_code(1).expect_unwrapped("etcd kept its guarantees");
        gate(&["--set", "cluster.election_timeout=3s"]).expect_code(3).expect_unwrapped("1,500 of 1,500 sold");
    }
}
