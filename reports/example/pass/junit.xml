<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="ticketcd" tests="18" failures="0" errors="0">
    <testsuite name="example-pass" tests="18" skipped="0" errors="0" failures="0">
        <properties>
            <property name="seed" value="1"/>
            <property name="strategy" value="optimistic"/>
            <property name="etcd" value="3.7.5"/>
            <property name="members" value="3"/>
            <property name="ticketcd" value="0.1.0"/>
            <property name="scenario_sha256" value="d8be1e6648a8a4824d4d1ffcaccd36b355c9c84ea140e7ae3b8d9f67c97cb31f"/>
        </properties>
        <testcase name="divergence" classname="check" time="0.000">
        </testcase>
        <testcase name="collectors" classname="check" time="0.000">
        </testcase>
        <testcase name="oversell" classname="check" time="0.000">
        </testcase>
        <testcase name="conservation" classname="check" time="0.000">
        </testcase>
        <testcase name="revenue" classname="check" time="0.000">
        </testcase>
        <testcase name="ledger" classname="check" time="0.000">
        </testcase>
        <testcase name="refusal" classname="check" time="0.000">
        </testcase>
        <testcase name="indexes" classname="check" time="0.000">
        </testcase>
        <testcase name="real_time" classname="check" time="0.000">
        </testcase>
        <testcase name="authorship" classname="check" time="0.000">
        </testcase>
        <testcase name="branch" classname="check" time="0.000">
        </testcase>
        <testcase name="reads" classname="check" time="0.000">
        </testcase>
        <testcase name="sessions" classname="check" time="0.000">
        </testcase>
        <testcase name="responses" classname="check" time="0.000">
        </testcase>
        <testcase name="replicas" classname="check" time="0.000">
        </testcase>
        <testcase name="recovery" classname="check" time="0.000">
        </testcase>
        <testcase name="logs" classname="check" time="0.000">
        </testcase>
        <testcase name="example-pass" classname="run" time="0.000">
        </testcase>
    </testsuite>
</testsuites>