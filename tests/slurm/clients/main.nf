process square {
    executor 'slurm'
    queue 'short'
    memory '300 MB'
    time '30m'
    errorStrategy 'retry'
    maxRetries 10

    input:
    val number

    output:
    path "${number}.square"

    script:
    "sh ${projectDir}/work.sh ${number} > ${number}.square"
}

process add {
    executor 'slurm'
    errorStrategy 'retry'
    maxRetries 10

    input:
    path squares

    output:
    stdout

    script:
    "python -c 'import sys, numpy; print(sum(int(numpy.loadtxt(name)) for name in sys.argv[1:]))' ${squares}"
}

workflow {
    add(square(Channel.of(1, 2, 3, 4)).collect()).view { "sum=${it.trim()}" }
}
